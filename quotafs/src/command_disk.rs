//! The disk on which `quotafs run` and a sweep run their commands.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::channel;

use crate::control::Server;
use crate::mount::Mount;

/// The environment variable that passes the mounted directory's path to a child command.
pub(crate) const DIRECTORY_VARIABLE: &str = "QUOTAFS_DIR";
/// The environment variable that passes the path of the mount's control socket to a child command.
pub(crate) const SOCKET_VARIABLE: &str = "QUOTAFS_CONTROL";

/// A temporary mount with a control socket.
#[derive(Debug)]
pub(crate) struct CommandDisk {
    // Fields are dropped in declaration order, and the control server must stop first.
    _control: Server,
    socket: PathBuf,
    pub(crate) mount: Mount,
}

impl CommandDisk {
    /// Serves control requests on `socket`. Clients cannot use it to unmount the filesystem.
    pub(crate) fn new(mount: Mount, socket: PathBuf) -> io::Result<Self> {
        let control = Server::start(&socket, &mount, channel().0).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot listen at {}: {error}", socket.display()))
        })?;
        Ok(Self { _control: control, socket, mount })
    }

    /// Sets the environment variables that describe the mount, which the command sees at `directory`.
    pub(crate) fn export(&self, directory: &Path, command: &mut Command) {
        command.env(DIRECTORY_VARIABLE, directory);
        command.env(SOCKET_VARIABLE, &self.socket);
        command.envs(std::env::current_dir().ok().map(|origin| ("QUOTAFS_ORIGIN", origin)));
    }
}
