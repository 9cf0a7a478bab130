//! An in-memory disk that simulates the loss of unsynced writes, a full disk and I/O errors.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use metadata::quorum::{Disk, DiskFile};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::damage::Damage;

/// The content of files by name.
pub(crate) type Files = BTreeMap<String, Vec<u8>>;

const SECTOR_BYTES: usize = 512;

#[derive(Default)]
struct SimFile {
    /// The content after a crash.
    synced: Vec<u8>,
    /// The content that reads return.
    written: Vec<u8>,
    /// The writes since the last sync.
    unsynced: Vec<(usize, Vec<u8>)>,
}

#[derive(Default)]
struct State {
    files: BTreeMap<String, SimFile>,
    /// The number of crashes so far. A file handle opened before the last crash is invalid.
    incarnation: u64,
    older: Files,
    /// Whether a file was deleted or truncated. That frees space, so `full` is ignored from then on.
    has_lost_files: bool,
    full: bool,
    broken: bool,
    /// If set, the next sync becomes a power failure with this seed.
    crash_on_sync: Option<u64>,
}

/// One controller's disk.
#[derive(Clone, Default)]
pub(crate) struct SimDisk(Arc<Mutex<State>>);

impl SimDisk {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Simulates a power failure: a random subset of the unsynced sectors survives.
    pub(crate) fn crash(&self, seed: u64) {
        let mut random = StdRng::seed_from_u64(seed);
        let mut state = self.state();
        state.incarnation += 1;
        for file in state.files.values_mut() {
            for (at, bytes) in std::mem::take(&mut file.unsynced) {
                for (index, sector) in bytes.chunks(SECTOR_BYTES).enumerate() {
                    if random.random_bool(0.5) {
                        put(&mut file.synced, at + index * SECTOR_BYTES, sector);
                    }
                }
            }
            file.written.clone_from(&file.synced);
        }
    }

    /// Makes all unsynced writes durable, to simulate a process kill rather than a power failure.
    pub(crate) fn write_back(&self) {
        self.restore(self.files());
    }

    pub(crate) fn files(&self) -> Files {
        let state = self.state();
        let files = state.files.iter().filter(|(_, file)| !file.written.is_empty());
        files.map(|(name, file)| (name.clone(), file.written.clone())).collect()
    }

    /// Replaces everything on the disk.
    pub(crate) fn restore(&self, files: Files) {
        let size = |files: &Files| files.values().map(Vec::len).sum::<usize>();
        let shrinks = size(&files) < size(&self.files());
        let file = |bytes: Vec<u8>| SimFile { synced: bytes.clone(), written: bytes, unsynced: Vec::new() };
        let mut state = self.state();
        state.has_lost_files |= shrinks;
        state.files = files.into_iter().map(|(name, bytes)| (name, file(bytes))).collect();
    }

    /// Saves a copy of the current files, so that [`Damage::OlderCopy`] can later roll a file back to it.
    pub(crate) fn keep_older_copy(&self) {
        self.state().older = self.files();
    }

    pub(crate) fn damage(&self, name: &str, damage: Damage) {
        let mut files = self.files();
        let damaged = damage.apply(files.remove(name).unwrap_or_default(), self.state().older.get(name));
        files.extend(damaged.map(|bytes| (name.to_owned(), bytes)));
        self.restore(files);
    }

    /// Arms or disarms a power failure at the next sync.
    pub(crate) fn set_crash_on_sync(&self, seed: Option<u64>) {
        self.state().crash_on_sync = seed;
    }

    /// While set, no file can grow.
    pub(crate) fn set_full(&self, full: bool) {
        self.state().full = full;
    }

    /// While set, every write and sync fails.
    pub(crate) fn set_broken(&self, broken: bool) {
        self.state().broken = broken;
    }
}

fn put(file: &mut Vec<u8>, at: usize, bytes: &[u8]) {
    file.resize(file.len().max(at + bytes.len()), 0);
    file[at..at + bytes.len()].copy_from_slice(bytes);
}

impl Disk for SimDisk {
    fn back_up(&self) -> io::Result<Option<PathBuf>> {
        if self.state().full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(None) }
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let mut state = self.state();
        state.files.entry(name.to_owned()).or_default();
        Ok(Box::new(Handle { disk: self.clone(), name: name.to_owned(), incarnation: state.incarnation }))
    }

    fn is_slow(&self) -> bool {
        false
    }
}

struct Handle {
    disk: SimDisk,
    name: String,
    incarnation: u64,
}

impl Handle {
    fn on<T>(&self, writes: bool, action: impl FnOnce(&mut SimFile, bool) -> io::Result<T>) -> io::Result<T> {
        let mut state = self.disk.state();
        if state.incarnation != self.incarnation || (writes && state.broken) {
            return Err(io::Error::other("input/output error"));
        }
        let full = state.full && !state.has_lost_files;
        action(state.files.get_mut(&self.name).unwrap(), full)
    }
}

impl DiskFile for Handle {
    fn length(&self) -> io::Result<u64> {
        self.on(false, |file, _| Ok(file.written.len() as u64))
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<()> {
        let at = at as usize;
        self.on(false, |file, _| {
            let found = file.written.get(at..at + bytes.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
            bytes.copy_from_slice(found);
            Ok(())
        })
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        let at = at as usize;
        self.on(true, |file, full| {
            if full && at + bytes.len() > file.written.len() {
                return Err(io::ErrorKind::StorageFull.into());
            }
            put(&mut file.written, at, bytes);
            file.unsynced.push((at, bytes.to_vec()));
            Ok(())
        })
    }

    fn sync(&self) -> io::Result<()> {
        let crash_on_sync = self.disk.state().crash_on_sync.take();
        crash_on_sync.into_iter().for_each(|seed| self.disk.crash(seed));
        self.on(true, |file, _| {
            for (at, bytes) in std::mem::take(&mut file.unsynced) {
                put(&mut file.synced, at, &bytes);
            }
            Ok(())
        })
    }
}
