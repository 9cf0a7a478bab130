//! Keeps any number of inodes alive without exhausting the process's descriptors.
//!
//! quotafs must hold a descriptor to a deleted file in order to restore it, and to keep its inode number from being
//! reused. `RLIMIT_NOFILE` applies to each descriptor table separately. Descriptors beyond a budget are therefore
//! moved to helper threads that have their own tables, and are reopened through `/proc` when they are needed.

use std::collections::HashMap;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use parking_lot::Mutex;
use rustix::fs::{Mode, OFlags, open};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

use crate::mount::watchdog::unshare_descriptors;
use crate::volume::{by_descriptor, reopen_as_owner};

const PATH_ONLY: OFlags = OFlags::PATH.union(OFlags::CLOEXEC);
/// The capacity of the message queue of each helper thread that holds descriptors (see `Table`).
const QUEUE: usize = 1024;

/// The number of pins in the process's main descriptor table.
static LOCAL: AtomicU64 = AtomicU64::new(0);
static TABLES: Mutex<Vec<Arc<Table>>> = Mutex::new(Vec::new());

/// A reference that keeps an inode alive.
#[derive(Debug)]
pub(crate) struct Pin(Place);

#[derive(Debug)]
enum Place {
    Local(Arc<OwnedFd>),
    Remote(Arc<Table>, RawFd),
}

impl Pin {
    pub(crate) fn new(descriptor: Arc<OwnedFd>) -> Self {
        // Pinned inodes may use a quarter of `RLIMIT_NOFILE`, which leaves half for the inode cache and a quarter for
        // open files. Beyond that budget, move the descriptor to a helper thread that has its own descriptor table.
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        if LOCAL.load(Ordering::Relaxed) >= limit / 4
            && let Some(place) = Table::with_room(limit / 2).and_then(|table| table.add(&descriptor))
        {
            return Self(place);
        }
        LOCAL.fetch_add(1, Ordering::Relaxed);
        Self(Place::Local(descriptor))
    }

    /// Returns a descriptor for the inode. It may be an `O_PATH` descriptor, which cannot be read or written.
    pub(crate) fn get(&self) -> Result<Arc<OwnedFd>, Errno> {
        match &self.0 {
            Place::Local(descriptor) => Ok(descriptor.clone()),
            Place::Remote(table, number) => {
                open(table.directory.join(number.to_string()), PATH_ONLY, Mode::empty()).map(Arc::new)
            }
        }
    }

    /// Returns a read-write descriptor for the inode. The `Pin` must have been created from a read-write
    /// descriptor.
    pub(super) fn file(&self) -> Result<Arc<OwnedFd>, Errno> {
        match &self.0 {
            Place::Local(descriptor) => Ok(descriptor.clone()),
            Place::Remote(..) => reopen_as_owner(&*self.get()?, OFlags::RDWR).map(Arc::new),
        }
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        let count = match &self.0 {
            Place::Local(_) => &LOCAL,
            Place::Remote(table, number) => {
                // The send cannot fail, because the receiving thread never exits.
                let _ = table.messages.send(Message::Close(*number));
                &table.count
            }
        };
        count.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A thread with a descriptor table of its own.
#[derive(Debug)]
struct Table {
    /// The thread's `fd` directory in `/proc`.
    directory: PathBuf,
    messages: SyncSender<Message>,
    count: AtomicU64,
}

#[derive(Debug)]
enum Message {
    Open(PathBuf, SyncSender<Option<RawFd>>),
    Close(RawFd),
}

impl Table {
    fn with_room(capacity: u64) -> Option<Arc<Self>> {
        let mut tables = TABLES.lock();
        if let Some(table) = tables.iter().find(|table| table.count.load(Ordering::Relaxed) < capacity) {
            return Some(table.clone());
        }
        let ((messages, inbox), (started, start)) = (sync_channel(QUEUE), sync_channel(1));
        let thread = move || {
            let own = unshare_descriptors();
            if started.send(own.and_then(|()| std::fs::canonicalize("/proc/thread-self/fd"))).is_ok() {
                serve(&inbox);
            }
        };
        std::thread::Builder::new().name("quotafs-pins".to_owned()).spawn(thread).ok()?;
        let table =
            Arc::new(Self { directory: start.recv().ok()?.ok()?, messages, count: AtomicU64::new(0) });
        tables.push(table.clone());
        Some(table)
    }

    fn add(self: Arc<Self>, descriptor: &OwnedFd) -> Option<Place> {
        let (reply, number) = sync_channel(1);
        self.messages.send(Message::Open(by_descriptor(descriptor), reply)).ok()?;
        let number = number.recv().ok()??;
        self.count.fetch_add(1, Ordering::Relaxed);
        Some(Place::Remote(self, number))
    }
}

fn serve(inbox: &Receiver<Message>) {
    let mut held = HashMap::new();
    for message in inbox {
        match message {
            Message::Open(path, reply) => {
                let opened = open(path, PATH_ONLY, Mode::empty()).ok();
                // The send cannot fail, because the caller is waiting for the reply.
                let _ = reply.send(opened.as_ref().map(AsRawFd::as_raw_fd));
                held.extend(opened.map(|descriptor| (descriptor.as_raw_fd(), descriptor)));
            }
            Message::Close(number) => drop(held.remove(&number)),
        }
    }
}
