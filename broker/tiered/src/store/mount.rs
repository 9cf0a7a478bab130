//! Checks that a filesystem store is still mounted. Otherwise uploads would go to the empty mount point.
//!
//! A store is identified by an empty file in it, whose name contains an id. A store can have several id files,
//! because brokers that find none at the same time each create one. A broker remembers the first id that it sees by
//! creating a local file named after that id.
//!
//! A broker that starts without a saved id cannot tell a new store from an empty mount point. It therefore treats the
//! id as provisional until it has seen or written records in the store. If a directory that has records is mounted
//! before then, the broker adopts that directory's id instead.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::Failure;
use crate::layout::TOPICS;

/// The name prefix of the id file in the store.
const IN_STORE: &str = "id.";
/// The name prefix of the broker's local id file. The checksum of the store's path and the id follow.
const LOCAL: &str = "plimsoll.remote-store.";
/// The name suffix of the local marker file that is created once the store's id can no longer change.
const FINAL: &str = "final";

/// What a request is about to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Use {
    Read,
    /// A health probe, which writes no records. It creates the store's id if there is none.
    Probe,
    /// A write of records to the store, or the deletion of their local copy. From then on, the broker accepts only a
    /// store with the current id.
    Write,
}

#[derive(Debug)]
pub(super) struct Mount {
    configured: PathBuf,
    /// This cluster's subdirectory of the store.
    own: PathBuf,
    /// The local directory in which the broker saves the store's id.
    pub(super) local: OnceLock<PathBuf>,
    /// Whether a local log has records that are only in the store.
    pub(super) expects_records: AtomicBool,
    /// The store's identity as known to this broker; `None` until the local id file has been looked up.
    known: Mutex<Option<Known>>,
}

#[derive(Clone, Debug, Default)]
struct Known {
    id: Option<String>,
    /// Whether the broker has permanently accepted `id` as the store's id. This can be true before the id is saved in
    /// a local file, because a failure to save it does not stop uploads.
    is_final: bool,
    saved: Saved,
}

/// How much of the store's identity has been saved locally. The variants are in the order of saving.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Saved {
    #[default]
    Nothing,
    Id,
    FinalId,
}

impl Mount {
    pub(super) fn new(configured: PathBuf, own: PathBuf) -> Self {
        Self {
            configured,
            own,
            local: OnceLock::new(),
            expects_records: AtomicBool::new(false),
            known: Mutex::default(),
        }
    }

    /// Checks that the store is mounted. This is called before each request, and again after a write. Without the
    /// check, a write to an unmounted store would land in the empty mount point, and a read would report the objects
    /// as lost.
    pub(super) async fn confirm(self: &Arc<Self>, purpose: Use) -> Result<(), Failure> {
        let mount = Arc::clone(self);
        let confirmed = tokio::task::spawn_blocking(move || mount.check(purpose)).await;
        confirmed.unwrap_or_else(|error| Err(Failure::Other(error.to_string())))
    }

    /// Checks the store's identity. Holds no lock during system calls, because the filesystem may hang.
    fn check(&self, purpose: Use) -> Result<(), Failure> {
        std::fs::metadata(self.configured.join(".")).map_err(unusable)?;
        let mut known = self.load()?;
        let has_records = || self.own.join(TOPICS).try_exists().map_err(unusable);
        if !known.is_final {
            if has_records()? {
                known = self.finalize(known)?;
            } else if purpose != Use::Read && self.expects_records.load(Ordering::Relaxed) {
                return Err(self.replaced("the directory", &self.own.join(TOPICS)));
            }
        }

        let id = match known.id {
            Some(id) => id,
            None => {
                let found = match find_id(&self.own, IN_STORE).map_err(unusable)? {
                    Some(id) => id,
                    None if purpose == Use::Read => return Ok(()),
                    None => self.create_id().map_err(unusable)?,
                };
                self.known.lock().get_or_insert_default().id.get_or_insert(found).clone()
            }
        };
        if !self.id_file(&id).try_exists().map_err(unusable)? {
            return Err(self.replaced("the empty file", &self.id_file(&id)));
        }
        if purpose == Use::Write {
            self.known.lock().get_or_insert_default().is_final = true;
        }
        if purpose != Use::Read {
            self.save(&id);
        }
        Ok(())
    }

    /// Permanently accepts the currently mounted directory as the store, after records were found in it. If the
    /// broker had provisionally taken its store id from a different directory, that id is discarded.
    fn finalize(&self, known: Known) -> Result<Known, Failure> {
        let id = match known.id {
            Some(id) if self.id_file(&id).try_exists().map_err(unusable)? => id,
            earlier => {
                let found = find_id(&self.own, IN_STORE).map_err(unusable)?;
                if let Some((local, id)) = self.local.get().zip(earlier.as_ref()) {
                    remove(&local.join(self.local_prefix() + id)).map_err(unusable)?;
                }
                let mut current = self.known.lock();
                let current = current.get_or_insert_default();
                if current.id == earlier && !current.is_final {
                    *current = Known { is_final: found.is_some(), id: found, ..Known::default() };
                }
                return Ok(current.clone());
            }
        };
        let mut current = self.known.lock();
        let current = current.get_or_insert_default();
        current.is_final |= current.id == Some(id);
        Ok(current.clone())
    }

    /// The name prefix of the local id file. It depends on the store's path, so a new path counts as a new store.
    fn local_prefix(&self) -> String {
        let path: PathBuf = self.configured.components().collect();
        format!("{LOCAL}{:08x}.", crc_fast::crc32_iscsi(path.as_os_str().as_encoded_bytes()))
    }

    fn load(&self) -> Result<Known, Failure> {
        if let Some(known) = self.known.lock().clone() {
            return Ok(known);
        }
        let mut known = Known::default();
        if let Some(local) = self.local.get() {
            let unreadable = |error| Failure::Other(format!("the store's saved id cannot be read: {error}"));
            known.id = find_id(local, &self.local_prefix()).map_err(unreadable)?;
            if known.id.is_some() {
                known.is_final = local.join(self.local_prefix() + FINAL).try_exists().map_err(unreadable)?;
                known.saved = if known.is_final { Saved::FinalId } else { Saved::Id };
            }
        }
        Ok(self.known.lock().get_or_insert(known).clone())
    }

    /// Saves the store's id in a local file. A failure is only logged, and the next write retries, because returning
    /// an error would block the uploads that free a full local disk.
    fn save(&self, id: &str) {
        let Some(local) = self.local.get() else { return };
        let known = self.known.lock().clone().unwrap_or_default();
        let wanted = if known.is_final { Saved::FinalId } else { Saved::Id };

        for (step, suffix) in [(Saved::Id, id), (Saved::FinalId, FINAL)] {
            if step <= known.saved || step > wanted {
                continue;
            }
            if let Err(error) = create_empty(local, &(self.local_prefix() + suffix)) {
                tracing::warn!(%error, "cannot save the id of the remote store");
                return;
            }
            let mut current = self.known.lock();
            let current = current.get_or_insert_default();
            current.saved = current.saved.max(step);
        }
    }

    /// Creates a new id file in the store. Never creates the configured root directory.
    fn create_id(&self) -> io::Result<String> {
        let levels: Vec<_> = self.own.ancestors().take_while(|level| *level != self.configured).collect();
        for level in levels.into_iter().rev() {
            match std::fs::create_dir(level) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                _ => level.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())?,
            }
        }
        let id = format!("{:032x}", rand::random::<u128>());
        create_empty(&self.own, &format!("{IN_STORE}{id}"))?;
        Ok(id)
    }

    fn id_file(&self, id: &str) -> PathBuf {
        self.own.join(format!("{IN_STORE}{id}"))
    }

    /// The error for a store that was unmounted or replaced. `kind` and `path` describe what is missing.
    fn replaced(&self, kind: &str, path: &Path) -> Failure {
        Failure::Other(format!(
            "{} is not the directory that held the store. Mount it again. Only to \
             go on without the store's records, create {kind} {} and its parents",
            self.configured.display(),
            path.display(),
        ))
    }
}

/// Returns the lowest id among the files named `prefix` plus an id. A missing `directory` counts as empty.
fn find_id(directory: &Path, prefix: &str) -> io::Result<Option<String>> {
    let entries = match std::fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        entries => entries?,
    };
    let names = entries.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    let ids = names.iter().filter_map(|name| name.to_str()?.strip_prefix(prefix));
    Ok(ids
        .filter(|id| id.len() == 32 && id.bytes().all(|digit| digit.is_ascii_hexdigit()))
        .min()
        .map(str::to_owned))
}

fn create_empty(directory: &Path, name: &str) -> io::Result<()> {
    File::create(directory.join(name))?.sync_all()?;
    File::open(directory)?.sync_all()
}

fn remove(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

fn unusable(error: io::Error) -> Failure {
    Failure::Other(format!("the directory cannot be used: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A mount point, a filesystem to mount there, and a broker's metadata directory.
    struct Machine(tempfile::TempDir);

    impl Machine {
        fn new() -> Self {
            let machine = Self(tempfile::tempdir().unwrap());
            for directory in ["store", "other/cluster", "local"] {
                std::fs::create_dir_all(machine.0.path().join(directory)).unwrap();
            }
            machine
        }

        fn start(&self) -> Mount {
            let store = self.0.path().join("store");
            let mount = Mount::new(store.clone(), store.join("cluster"));
            mount.local.set(self.0.path().join("local")).unwrap();
            mount
        }

        /// Simulates a mount or unmount by swapping the `store` and `other` directories.
        fn swap(&self) {
            for (from, to) in [("store", "swapped"), ("other", "store"), ("swapped", "other")] {
                std::fs::rename(self.0.path().join(from), self.0.path().join(to)).unwrap();
            }
        }

        fn add_records(&self, to: &str) {
            std::fs::create_dir_all(self.0.path().join(to).join("cluster").join(TOPICS)).unwrap();
        }
    }

    #[test]
    fn a_probe_of_the_mount_point_does_not_shut_out_the_store() {
        for restarts in [false, true] {
            let machine = Machine::new();
            machine.add_records("other");
            let mut mount = machine.start();
            mount.check(Use::Probe).unwrap();

            machine.swap();
            if restarts {
                mount = machine.start();
            }
            mount.check(Use::Read).unwrap();
            mount.check(Use::Write).unwrap();

            machine.swap();
            mount.check(Use::Write).unwrap_err();
            machine.start().check(Use::Write).unwrap_err();
        }
    }

    #[test]
    fn a_new_store_that_was_only_probed_is_not_replaced_by_an_empty_directory() {
        let machine = Machine::new();
        let mount = machine.start();
        mount.check(Use::Probe).unwrap();
        machine.swap();
        mount.check(Use::Write).unwrap_err();
        machine.start().check(Use::Write).unwrap_err();
    }

    #[test]
    fn a_store_that_was_written_is_not_replaced_by_other_records() {
        let machine = Machine::new();
        machine.start().check(Use::Write).unwrap();
        machine.add_records("other");
        machine.swap();
        machine.start().check(Use::Write).unwrap_err();
    }

    #[test]
    fn a_broker_with_remote_records_writes_to_no_directory_without_records() {
        let machine = Machine::new();
        let mount = machine.start();
        mount.expects_records.store(true, Ordering::Relaxed);
        mount.check(Use::Probe).unwrap_err();
        mount.check(Use::Write).unwrap_err();
        assert_eq!(machine.0.path().join("store").read_dir().unwrap().count(), 0);

        machine.add_records("store");
        mount.check(Use::Write).unwrap();
    }
}
