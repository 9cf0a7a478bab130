//! The delegation token APIs on a broker.

/// The requests that create, renew and expire a token. The broker checks them before forwarding, because only it
/// knows how the client authenticated.
pub(super) mod change {
    use std::sync::Arc;

    use crate::api::broker::{Broker, forward};
    use crate::api::tokens::{TokenChange, check_sender};
    use crate::network::{Answer, RequestContext};

    pub(in crate::api) async fn handle<R: TokenChange>(
        broker: &Arc<Broker>,
        context: &RequestContext,
        request: R,
    ) -> Answer<R::Response> {
        if let Err(error) = check_sender(context) {
            return Answer::Now(request.refuse(context, error));
        }
        forward::handle(broker, context, request).await
    }
}

/// DescribeDelegationToken, from this broker's metadata.
pub(super) mod describe {
    use std::sync::Arc;

    use kafka_protocol::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};

    use crate::api::broker::Broker;
    use crate::api::tokens::describe;
    use crate::network::RequestContext;

    pub(in crate::api) async fn handle(
        broker: &Arc<Broker>,
        context: &RequestContext,
        request: DescribeDelegationTokenRequest,
    ) -> DescribeDelegationTokenResponse {
        describe(
            &broker.image(),
            &broker.properties,
            (context, &broker.authorization.access(context)),
            request,
        )
    }
}
