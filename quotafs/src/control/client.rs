//! Client of a mount's control socket.

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Request, Response, with_short_path};

/// A failed control request.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The connection failed: the mount's process has exited, or its socket is elsewhere.
    #[error("no response at {socket}: {source}")]
    Gone {
        /// The socket.
        socket: String,
        /// The underlying error.
        source: io::Error,
    },
    /// The mount rejected the request; nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// The response cannot be parsed, probably because the server is of another version.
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
    /// Connects to a control socket.
    pub fn connect(socket: &Path) -> Result<Self, ClientError> {
        let name = socket.display().to_string();
        match with_short_path(socket, |path| UnixStream::connect(path)) {
            Ok(stream) => Ok(Self { socket: name, stream: BufReader::new(stream) }),
            Err(source) => Err(ClientError::Gone { socket: name, source }),
        }
    }

    /// Sends a request and waits for the response.
    pub fn ask<T: DeserializeOwned>(&mut self, request: &Request) -> Result<T, ClientError> {
        self.send(request)
    }

    pub(crate) fn send<T: DeserializeOwned>(&mut self, request: &impl Serialize) -> Result<T, ClientError> {
        let mut line = serde_json::to_vec(request)?;
        line.push(b'\n');
        let mut response = Vec::new();
        let sent = self.stream.get_mut().write_all(&line);
        let received = sent.and_then(|()| match self.stream.read_until(b'\n', &mut response)? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        });
        received.map_err(|source| ClientError::Gone { socket: self.socket.clone(), source })?;
        match serde_json::from_slice(&response)? {
            Response::Ok(value) => Ok(serde_json::from_value(value)?),
            Response::Error(reason) => Err(ClientError::Refused(reason)),
        }
    }
}
