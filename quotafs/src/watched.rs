//! A mount that is unmounted when the process that serves it exits or is killed.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::channel;

use crate::control::Server;
use crate::fault::Faults;
use crate::mount::{Mount, detach};
use crate::volume::Volume;
use crate::watchdog::{Connection, Watchdog};

/// The environment variable that passes the mounted directory's path to a child command.
pub(crate) const DIRECTORY_VARIABLE: &str = "QUOTAFS_DIR";
/// The environment variable that passes the path of the mount's control socket to a child command.
pub(crate) const SOCKET_VARIABLE: &str = "QUOTAFS_CONTROL";

/// A mount with a watchdog process that unmounts it if this process dies. Once this value is dropped, every call on a
/// file that is still open in the mount fails.
#[derive(Debug)]
pub(crate) struct Watched {
    // Fields are dropped in declaration order: the control server stops first, and the watchdog outlives the mount.
    control: Option<(Server, PathBuf)>,
    pub(crate) mount: Mount,
    connection: Connection,
    _watchdog: Watchdog,
}

impl Watched {
    pub(crate) fn mount(volume: Volume, faults: Faults, mountpoint: &Path) -> io::Result<Self> {
        let mount = Mount::watched(volume, faults, mountpoint)?;
        let connection = Connection::of(mountpoint)?;
        let watchdog = Watchdog::start(mountpoint, connection.clone())?;
        Ok(Self { control: None, mount, connection, _watchdog: watchdog })
    }

    /// Starts serving control requests on `socket`. Clients cannot use it to unmount the filesystem.
    pub(crate) fn listen(&mut self, socket: PathBuf) -> io::Result<()> {
        self.control = Some((Server::start(&socket, &self.mount, channel().0)?, socket));
        Ok(())
    }

    /// Sets the environment variables that describe the mount, which the command sees at `directory`.
    pub(crate) fn export(&self, directory: &Path, command: &mut Command) {
        command.env(DIRECTORY_VARIABLE, directory);
        command.envs(self.control.as_ref().map(|(_, socket)| (SOCKET_VARIABLE, socket)));
        command.envs(std::env::current_dir().ok().map(|origin| ("QUOTAFS_ORIGIN", origin)));
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        // Abort the FUSE connection, because files may still be open, for example after a test panics. A pending
        // request on such a file would keep this process from exiting.
        if !self.connection.end()
            && let Err(error) = detach(self.mount.path(), true)
        {
            tracing::warn!(%error, path = %self.mount.path().display(), "cannot unmount");
        }
    }
}
