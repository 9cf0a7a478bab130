//! Asking a mount.

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Answer, Request, with_short_path};

/// Why there is no response.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// Nobody listens: the process behind the mount is gone, or the socket is elsewhere.
    #[error("no response at {socket}: {source}")]
    Gone {
        /// The socket.
        socket: String,
        /// The underlying error.
        source: io::Error,
    },
    /// The mount cannot do it; nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// The response makes no sense: another version listens there.
    #[error("cannot understand the response: {0}")]
    Answer(#[from] serde_json::Error),
}

/// A connection to a mount's socket.
#[derive(Debug)]
pub struct Client {
    socket: String,
    stream: BufReader<UnixStream>,
}

impl Client {
    /// Connect.
    pub fn connect(socket: &Path) -> Result<Self, ClientError> {
        let name = socket.display().to_string();
        match with_short_path(socket, |path| UnixStream::connect(path)) {
            Ok(stream) => Ok(Self { socket: name, stream: BufReader::new(stream) }),
            Err(source) => Err(ClientError::Gone { socket: name, source }),
        }
    }

    /// Ask, and wait for the response.
    pub fn ask<T: DeserializeOwned>(&mut self, request: &Request) -> Result<T, ClientError> {
        self.send(request)
    }

    pub(crate) fn send<T: DeserializeOwned>(&mut self, request: &impl Serialize) -> Result<T, ClientError> {
        let mut line = serde_json::to_vec(request)?;
        line.push(b'\n');
        let mut answer = Vec::new();
        let asked = self.stream.get_mut().write_all(&line);
        let heard = asked.and_then(|()| match self.stream.read_until(b'\n', &mut answer)? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        });
        heard.map_err(|source| ClientError::Gone { socket: self.socket.clone(), source })?;
        match serde_json::from_slice(&answer)? {
            Answer::Ok(value) => Ok(serde_json::from_value(value)?),
            Answer::Error(reason) => Err(ClientError::Refused(reason)),
        }
    }
}
