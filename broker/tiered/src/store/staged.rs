//! Finds and deletes the staging files of a filesystem store. The `object_store` crate writes an object to `NAME#N`
//! and then renames it, so a crash can leave that file behind, and the crate neither lists nor deletes such files.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::{Failure, Operation, Store, within};
use crate::RemoteError;

/// The temporary file of an object write that is in progress or was interrupted.
#[derive(Debug)]
pub(crate) struct StagedFile {
    /// The name that the object would have had.
    pub(crate) object: String,
    path: PathBuf,
}

impl Store {
    /// Lists the temporary files of unfinished writes in `directory`, non-recursively. Always empty for a cloud
    /// store.
    pub(crate) async fn list_staged(&self, directory: &str) -> Result<Vec<StagedFile>, RemoteError> {
        let Some((_, own)) = &self.directories else { return Ok(Vec::new()) };
        let local = own.join(directory);
        let list = async move {
            let listing = tokio::task::spawn_blocking(move || match staged_files(&local) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
                Err(error) => Err(Failure::Other(format!("cannot list {}: {error}", local.display()))),
                Ok(files) => Ok(files),
            });
            listing.await.unwrap_or_else(|error| Err(Failure::Other(error.to_string())))
        };
        self.run(Operation::List, directory, within(self.timeout, list)).await
    }

    /// Deletes a staging file, if it exists. A write that is still under way then fails at its rename.
    pub(crate) async fn delete_staged(&self, file: StagedFile) -> Result<(), RemoteError> {
        let StagedFile { object, path } = file;
        let delete = async move {
            match tokio::fs::remove_file(&path).await {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    Err(Failure::Other(format!("cannot remove {}: {error}", path.display())))
                }
                _ => Ok(()),
            }
        };
        self.run(Operation::Delete, &object, within(self.timeout, delete)).await
    }

    /// Deletes the staging files of one object.
    pub(crate) async fn delete_staged_of(&self, path: &str) -> Result<(), RemoteError> {
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
        for file in self.list_staged(directory).await? {
            if file.object == name {
                self.delete_staged(file).await?;
            }
        }
        Ok(())
    }
}

fn staged_files(directory: &Path) -> io::Result<Vec<StagedFile>> {
    let mut files = Vec::new();
    for entry in directory.read_dir()? {
        let entry = entry?;
        if let Some(object) = entry.file_name().to_str().and_then(staged_object) {
            files.push(StagedFile { object: object.to_owned(), path: entry.path() });
        }
    }
    Ok(files)
}

fn staged_object(file_name: &str) -> Option<&str> {
    let (object, number) = file_name.split_once('#')?;
    let is_number = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then_some(object)
}
