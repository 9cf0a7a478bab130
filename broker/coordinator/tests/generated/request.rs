//! Tracks the outcome of a request whose response is only success or an error code.

use std::cell::RefCell;
use std::rc::Rc;

use coordinator::journal::Reply;
use kafka_protocol::ResponseError;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Pending,
    Done,
    Refused(ResponseError),
    /// The reply was dropped, so the request may have taken effect or not.
    Unknown,
}

type Response = Receiver<Result<(), ResponseError>>;

/// A handle to a sent request. Clones share the response, so that several checkers can observe its outcome.
#[derive(Clone, Debug)]
pub(super) struct Request(Rc<RefCell<(Response, Outcome)>>);

impl Request {
    pub(super) fn send(send: impl FnOnce(Reply<Result<(), ResponseError>>)) -> Self {
        let (reply, response) = Reply::channel();
        send(reply);
        Self(Rc::new(RefCell::new((response, Outcome::Pending))))
    }

    pub(super) fn outcome(&self) -> Outcome {
        let (response, outcome) = &mut *self.0.borrow_mut();
        if *outcome == Outcome::Pending {
            *outcome = match response.try_recv() {
                Ok(Ok(())) => Outcome::Done,
                Ok(Err(error)) => Outcome::Refused(error),
                Err(TryRecvError::Empty) => Outcome::Pending,
                Err(TryRecvError::Closed) => Outcome::Unknown,
            };
        }
        *outcome
    }
}
