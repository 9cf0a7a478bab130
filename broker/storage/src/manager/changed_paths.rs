//! Detects deleted and renamed files with inotify. If watches run out or the filesystem sends no events, the
//! file watcher's periodic scan finds them later.

use std::collections::{HashMap, HashSet};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, Reader, WatchFlags};
use wire::ids::TopicPartition;

use super::directory_kind::DirectoryKind;
use crate::log::ROLLED;

const EVENTS: WatchFlags = WatchFlags::DELETE
    .union(WatchFlags::MOVE)
    .union(WatchFlags::DELETE_SELF)
    .union(WatchFlags::MOVE_SELF)
    .union(WatchFlags::ONLYDIR);

/// The paths changed since the last check.
#[derive(Debug, Default)]
pub(super) struct ChangedPaths {
    pub(super) logs: HashSet<TopicPartition>,
    /// Whether a file directly in the log directory, such as a checkpoint, has changed.
    pub(super) own_files: bool,
    /// Whether everything must be checked, for example because the inotify queue overflowed.
    pub(super) all: bool,
}

/// The watched directories of one log directory.
#[derive(Debug, Default)]
pub(super) struct Watches {
    inotify: Option<OwnedFd>,
    /// Maps each watch descriptor to its partition; `None` for the log directory itself.
    by_number: HashMap<i32, Option<TopicPartition>>,
    by_log: HashMap<Option<TopicPartition>, i32>,
}

impl Watches {
    pub(super) fn new() -> Self {
        Self { inotify: inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok(), ..Self::default() }
    }

    /// Watches a partition directory, or the log directory if `log` is `None`. Does nothing if it is already
    /// watched.
    pub(super) fn add(&mut self, log: Option<&TopicPartition>, dir: &Path) {
        let Some(inotify) = &self.inotify else { return };
        let log = log.cloned();
        if self.by_log.contains_key(&log) {
            return;
        }
        if let Ok(number) = inotify::add_watch(inotify, dir, EVENTS) {
            self.by_number.insert(number, log.clone());
            self.by_log.insert(log, number);
        }
    }

    /// The changes since the last call.
    pub(super) fn changed_paths(&mut self) -> ChangedPaths {
        let mut changed_paths = ChangedPaths::default();
        let mut gone = Vec::new();
        let Some(inotify) = &self.inotify else { return changed_paths };

        let mut buffer = [MaybeUninit::uninit(); 16 << 10];
        let mut events = Reader::new(inotify, &mut buffer);
        // `next` fails when no events are left.
        while let Ok(event) = events.next() {
            let name = event.file_name().and_then(|name| name.to_str().ok());
            match (self.by_number.get(&event.wd()), name) {
                // Ignore the `plimsoll.rolled.N` marker file, which the broker itself renames at every segment roll.
                // Otherwise each roll would trigger a check of all the log's segments.
                (Some(Some(_)), Some(name)) if name.starts_with(ROLLED) => {}
                (Some(Some(log)), _) => drop(changed_paths.logs.insert(log.clone())),
                (Some(None), Some(name)) => match DirectoryKind::of(Path::new(name)) {
                    DirectoryKind::Log(log) => drop(changed_paths.logs.insert(log)),
                    _ => changed_paths.own_files = true,
                },
                // Ignore late events from a watch that was already removed.
                (None, _) if !event.events().contains(ReadFlags::QUEUE_OVERFLOW) => {}
                _ => changed_paths.all = true,
            }
            // Stop watching a directory that was renamed or deleted.
            if event.events().intersects(ReadFlags::IGNORED | ReadFlags::MOVE_SELF | ReadFlags::DELETE_SELF) {
                gone.push(event.wd());
            }
        }

        for number in gone {
            // Ignore errors: if the directory was deleted, the kernel has already removed the watch.
            let _ = inotify::remove_watch(inotify, number);
            if let Some(log) = self.by_number.remove(&number) {
                self.by_log.remove(&log);
            }
        }
        changed_paths
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_a_change_of_the_log_directory_itself_concerns_all_logs() {
        let parent = tempfile::tempdir().unwrap();
        let root = parent.path().join("logs");
        let mut watches = Watches::new();
        let [watched, unwatched] = [0, 1].map(|index| TopicPartition::new("t", index));
        ["t-0", "t-1"].iter().for_each(|name| fs::create_dir_all(root.join(name)).unwrap());
        watches.add(None, &root);
        watches.add(Some(&watched), &root.join("t-0"));
        let mut changes = || {
            let changed = watches.changed_paths();
            (Vec::from_iter(changed.logs), changed.own_files, changed.all)
        };

        fs::write(root.join("checkpoint.tmp"), "").unwrap();
        fs::rename(root.join("checkpoint.tmp"), root.join("checkpoint")).unwrap();
        assert_eq!(changes(), (vec![], true, false));
        fs::remove_dir(root.join("t-1")).unwrap();
        assert_eq!(changes(), (vec![unwatched], false, false));
        fs::rename(root.join("t-0"), parent.path().join("away")).unwrap();
        assert_eq!(changes(), (vec![watched], false, false));
        assert_eq!(changes(), (vec![], false, false));
        fs::rename(&root, parent.path().join("moved")).unwrap();
        assert_eq!(changes(), (vec![], false, true));
    }
}
