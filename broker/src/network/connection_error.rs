//! The reasons for which a connection is closed.

use wire::frame::FrameError;
use wire::request::CodecError;

use super::sender::SendError;
use super::service::Principal;

#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error("{principal} may not use API {api_key}")]
    Forbidden { principal: Principal, api_key: i16 },
    #[error("{0}")]
    Refused(String),
    #[error("timed out reading a request of {length} bytes")]
    Stalled { length: usize },
    #[error(
        "a request needs {bytes} bytes of memory, and the node's memory budget allows {bytes_max} for one; split the \
         request, or give the node more memory"
    )]
    BeyondBudget { bytes: usize, bytes_max: usize },
    #[error("timed out writing a response")]
    Unread,
    #[error("its responses were not read while the memory for responses was exhausted")]
    Overdue,
    #[error(transparent)]
    Send(#[from] SendError),
}
