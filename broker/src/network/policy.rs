//! The authorization step that runs after a request is decoded and before its handler is called.

use futures::FutureExt;
use kafka_protocol::protocol::Request;

use super::{Answer, RequestContext};

/// The authorization rule of a request type on the service `S`. Every served request type must implement this.
pub(crate) trait Policy<S>: Request {
    /// Removes the parts of the request for which the sender is not authorized.
    fn screen(&mut self, service: &S, context: &RequestContext) -> Screening<Self::Response>;
}

/// The outcome of a [`Policy`] for a request whose response is `T`.
pub(crate) enum Screening<T> {
    /// The request is authorized, and the handler's response is sent unchanged.
    Allow,
    /// The request is denied. This response is sent without calling the handler.
    Refuse(Answer<T>),
    /// The handler serves the authorized part of the request, and this closure edits the response before it is sent.
    Amend(Box<dyn FnOnce(&mut T) + Send>),
    /// The handler serves the authorized part of the request, and then the connection is closed with the given
    /// reason.
    Disconnect(&'static str),
}

impl<T: Send + 'static> Screening<T> {
    pub(crate) fn amend(change: impl FnOnce(&mut T) + Send + 'static) -> Self {
        Self::Amend(Box::new(change))
    }

    /// Applies this authorization outcome to the handler's response.
    pub(crate) fn finish(self, answer: Answer<T>) -> Answer<T> {
        let amended = |change: Box<dyn FnOnce(&mut T) + Send>, mut response| {
            change(&mut response);
            response
        };
        match (self, answer) {
            (Self::Refuse(refusal), _) => refusal,
            (Self::Disconnect(reason), _) => Answer::Disconnect(reason.to_owned()),
            (Self::Amend(change), Answer::Now(response)) => Answer::Now(amended(change, response)),
            (Self::Amend(change), Answer::Later(response)) => {
                Answer::Later(response.map(move |response| amended(change, response)).boxed())
            }
            // Disconnect, because an already encoded response cannot be filtered and may contain unauthorized
            // resources.
            (Self::Amend(_), Answer::Encoded(_)) => {
                Answer::Disconnect("an encoded response cannot be filtered".to_owned())
            }
            (Self::Allow, answer) | (Self::Amend(_), answer @ (Answer::None | Answer::Disconnect(_))) => {
                answer
            }
        }
    }
}

/// Parses the JSON response of a Plimsoll-specific API. A response of the form `{"Err": "reason"}` is returned as an
/// error.
pub(crate) fn from_json<T: serde::de::DeserializeOwned>(json: &[u8]) -> Result<T, serde_json::Error> {
    match serde_json::from_slice::<Result<(), String>>(json) {
        Ok(Err(reason)) => Err(serde::de::Error::custom(reason)),
        _ => serde_json::from_slice(json),
    }
}
