//! Authorization for Plimsoll's own APIs: reports need Describe on the cluster, and changes need Alter.

use kafka_protocol::protocol::Decodable;
use security::acl::Operation::{self, Alter, Describe};
use security::acl::Resource;

use super::BrokerPolicy;
use crate::api::broker::log_dirs::{
    ConfirmRemovalRequest, DropDamagedRequest, LogDirsReportRequest, PressureRequest, RestoreLogDirsRequest,
    UsageRequest, to_json,
};
use crate::api::broker::strays::StraysRequest;
use crate::api::policy::Access;
use crate::network::{Answer, Screening};

macro_rules! on_cluster {
    ($($request:ty: $operation:ident,)*) => {$(
        impl BrokerPolicy for $request {
            fn screen(&mut self, access: &Access) -> Screening<Self::Response> {
                require(access, $operation)
            }
        }
    )*};
}

on_cluster! {
    LogDirsReportRequest: Describe,
    PressureRequest: Describe,
    UsageRequest: Describe,
    RestoreLogDirsRequest: Alter,
    ConfirmRemovalRequest: Alter,
    DropDamagedRequest: Alter,
}

impl BrokerPolicy for StraysRequest {
    fn screen(&mut self, access: &Access) -> Screening<Self::Response> {
        require(access, if self.is_listing() { Describe } else { Alter })
    }
}

/// Requires `operation` on the cluster. A denied request gets the JSON response `{"Err": "reason"}`.
fn require<T: Decodable>(access: &Access, operation: Operation) -> Screening<T> {
    if access.allows(operation, Resource::CLUSTER) {
        return Screening::Allow;
    }
    let reason = format!("not authorized: this needs {operation:?} on the cluster");
    let response = T::decode(&mut to_json(&Err::<(), _>(&reason)), 0);
    Screening::Refuse(response.map_or(Answer::Disconnect(reason), Answer::Now))
}
