//! Tracks a member's disk operations, to detect a stall and to keep a stopped instance from writing.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::disk::{Disk, DiskFile};

/// The number of disk checks per stall timeout. The timeout is counted in checks rather than elapsed time, so that
/// a paused process is not mistaken for a stalled disk.
const CHECKS: u32 = 20;

#[derive(Default)]
struct Operations {
    next: u64,
    running: BTreeSet<u64>,
    /// Incremented by `fence`. All operations fail on files that were opened before the increment.
    epoch: u64,
    /// The running operation that has exceeded the timeout.
    stalled: Option<u64>,
}

/// A disk whose operations are tracked.
#[derive(Clone)]
pub(super) struct MonitoredDisk {
    disk: Arc<dyn Disk>,
    operations: watch::Sender<Operations>,
}

impl MonitoredDisk {
    pub(super) fn new(disk: Arc<dyn Disk>) -> Self {
        Self { disk, operations: watch::Sender::default() }
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.operations.borrow().stalled.is_some()
    }

    pub(super) async fn until_stalled(&self) {
        self.until(|operations| operations.stalled.is_some()).await;
    }

    /// Invalidates all open files and waits for running operations, so that no late write lands in reopened
    /// files.
    pub(super) async fn fence(&self) {
        self.operations.send_modify(|operations| operations.epoch += 1);
        self.until(|operations| operations.running.is_empty()).await;
    }

    /// Detects and logs stalls.
    pub(super) async fn monitor(&self, timeout: Option<Duration>) -> Infallible {
        let Some(timeout) = timeout else { std::future::pending::<!>().await };
        let directory = self.path("").display().to_string();
        let mut suspect = None;
        let mut checks = 0;

        loop {
            tokio::time::sleep(timeout / CHECKS).await;
            self.operations.send_if_modified(|operations| {
                let oldest = operations.running.first().copied();
                checks = if oldest.is_some() && oldest == suspect { checks + 1 } else { 0 };
                suspect = oldest;
                operations.stalled = oldest.filter(|_| checks >= CHECKS);
                operations.stalled.is_some()
            });
            if checks >= CHECKS {
                tracing::error!(
                    directory,
                    ?timeout,
                    "the metadata disk is stalled; this controller leaves the quorum until it responds"
                );
                self.until(|operations| operations.stalled.is_none()).await;
                tracing::info!(directory, "the metadata disk responds again");
            }
        }
    }

    async fn until(&self, condition: impl FnMut(&Operations) -> bool) {
        // Ignore the result: waiting fails only if the channel closes, which cannot happen while `self` holds the
        // sender.
        let _ = self.operations.subscribe().wait_for(condition).await;
    }

    fn epoch(&self) -> u64 {
        self.operations.borrow().epoch
    }

    fn track<T>(&self, epoch: u64, operation: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let mut id = None;
        self.operations.send_if_modified(|operations| {
            id = (operations.epoch == epoch).then_some(operations.next);
            operations.next += 1;
            operations.running.extend(id);
            false
        });
        let id = id.ok_or_else(|| io::Error::other("the file was closed"))?;
        let result = operation();
        self.operations.send_if_modified(|operations| {
            operations.running.remove(&id);
            operations.stalled.take_if(|stalled| *stalled == id).is_some() || operations.epoch != epoch
        });
        result
    }
}

impl Disk for MonitoredDisk {
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let epoch = self.epoch();
        let file = self.track(epoch, || self.disk.open(name))?;
        Ok(Box::new(MonitoredFile { disk: self.clone(), file, epoch }))
    }

    fn is_slow(&self) -> bool {
        self.disk.is_slow()
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.track(self.epoch(), || self.disk.read(name))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.disk.path(name)
    }

    fn back_up(&self) -> io::Result<Option<PathBuf>> {
        self.track(self.epoch(), || self.disk.back_up())
    }
}

struct MonitoredFile {
    disk: MonitoredDisk,
    file: Box<dyn DiskFile>,
    epoch: u64,
}

impl DiskFile for MonitoredFile {
    fn length(&self) -> io::Result<u64> {
        self.disk.track(self.epoch, || self.file.length())
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<()> {
        self.disk.track(self.epoch, || self.file.read_at(bytes, at))
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.disk.track(self.epoch, || self.file.write_at(bytes, at))
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.track(self.epoch, || self.file.sync())
    }

    fn spare_bytes(&self) -> u64 {
        self.disk.track(self.epoch, || Ok(self.file.spare_bytes())).unwrap_or(0)
    }
}
