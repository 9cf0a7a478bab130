//! Watches the executable and the config file. If one is deleted while the process runs, the next start would
//! fail.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

/// The interval between checks.
const INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct ProgramFile {
    path: PathBuf,
    /// The file is kept open so that its content can still be read after it is deleted.
    file: File,
}

static FILES: OnceLock<Vec<ProgramFile>> = OnceLock::new();

/// Keeps the executable and the config file open so that they can be restored, and logs a message if either is
/// deleted.
pub fn watch(configuration: &Path) {
    let open = |path: PathBuf| Some(ProgramFile { file: File::open(&path).ok()?, path });
    let configuration = std::path::absolute(configuration).ok();
    let files =
        [std::env::current_exe().ok(), configuration].into_iter().flatten().filter_map(open).collect();
    if FILES.set(files).is_ok() {
        tokio::spawn(async {
            let mut logged = Vec::new();
            loop {
                tokio::time::sleep(INTERVAL).await;
                let missing = missing();
                for path in missing.iter().filter(|path| !logged.contains(*path)) {
                    let path = path.display();
                    tracing::error!(%path, "a file was deleted that the next start needs: run `plimsoll log-dirs --restore`");
                }
                logged = missing;
            }
        });
    }
}

/// Returns the paths of the watched files (the executable and the config file) that have been deleted. A file that
/// was replaced by a new one at the same path is not listed.
#[must_use]
pub fn missing() -> Vec<PathBuf> {
    deleted().map(|file| file.path.clone()).collect()
}

fn deleted() -> impl Iterator<Item = &'static ProgramFile> {
    let is_gone = |file: &&ProgramFile| matches!(file.path.try_exists(), Ok(false));
    FILES.get().into_iter().flatten().filter(is_gone)
}

/// Rewrites the deleted files, and returns the result for each.
pub fn restore() -> Vec<(PathBuf, io::Result<()>)> {
    deleted().map(|file| (file.path.clone(), file.restore())).collect()
}

impl ProgramFile {
    fn restore(&self) -> io::Result<()> {
        let directory = self.path.parent().unwrap_or(Path::new("/"));
        std::fs::create_dir_all(directory)?;
        let mut copy = tempfile::NamedTempFile::new_in(directory)?;
        // Reopen the file through /proc to read it from the start. The existing descriptor's file offset is shared by
        // all callers.
        let source = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&self.file));
        io::copy(&mut File::open(source)?, &mut copy)?;
        copy.as_file().set_permissions(self.file.metadata()?.permissions())?;
        copy.as_file().sync_all()?;
        copy.persist(&self.path)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_file_comes_back_with_its_permissions() {
        use std::os::unix::fs::PermissionsExt as _;
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("share/plimsoll/server.properties");
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, "node.id=1").unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o640)).unwrap();
        let file = ProgramFile { file: File::open(&path).unwrap(), path: path.clone() };
        std::fs::remove_dir_all(directory.path().join("share")).unwrap();
        (0..2).for_each(|_| file.restore().unwrap());
        assert_eq!(std::fs::read(&path).unwrap(), b"node.id=1");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o640);
    }
}
