//! Writes the ballast anew when a snapshot or a reflink shares its blocks, because releasing it would free nothing.

use crate::FileError;
use crate::directory::health::{is_from_disk, retrying};
use crate::directory::{LogDirectory, State};
use crate::log::io::{self, DiskFile};

impl LogDirectory {
    /// Replaces an online directory's ballast if its blocks are shared. Without room for that the directory is
    /// saturated, and the space that is left becomes its reserve.
    pub(crate) fn unshare_ballast(&self) {
        if self.state() != State::Online || !self.last_space().reports_shared_extents() {
            return;
        }
        let is_shared =
            || DiskFile::open_read_only(self.ballast.path()).is_ok_and(|it| it.shared_extent_bytes() > 0);
        if !self.stall.activity.track(is_shared) {
            return;
        }
        let changing = self.changing();
        if self.state() != State::Online {
            return;
        }
        let path = self.path.display();
        tracing::info!(%path, "a snapshot or a reflink shares the ballast's blocks; writing it anew");
        let replaced = self.stall.activity.track(|| retrying(|| self.replace_ballast()));
        drop(changing);
        match replaced {
            Err(error) if error.has_lacked_space() => {
                self.saturate(
                    "a snapshot shares its ballast's blocks, and there is no room for another ballast",
                );
            }
            Err(error) if is_from_disk(&error) => self.handle_error(&error),
            // `repair_files` writes a ballast that is missing.
            Ok(()) | Err(_) => {}
        }
    }

    fn replace_ballast(&self) -> Result<(), FileError> {
        io::remove(&self.ballast.path())?;
        // `fit_ballast` scales it as far as there is room.
        self.ballast.hold(self.ballast.size_bytes)
    }
}
