//! A node's time of day, which can be set while the node runs.

use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, ensure};

use crate::cluster::backend::{Host, Skip};

const FILE: &str = "clock";

/// A process's wall clock, faked by Debian's `libfaketime`. Monotonic timers are unaffected, as when an
/// operator sets the clock.
#[derive(Debug)]
pub(super) struct WallClock {
    host: Arc<dyn Host>,
    library: PathBuf,
    file: PathBuf,
    /// The PIDs of the processes that have used this clock. They are needed on drop, to remove the files that
    /// libfaketime leaves behind for a killed process.
    processes: Vec<u32>,
}

impl WallClock {
    /// Creates a clock that shows the true time.
    pub(super) fn new(host: &Arc<dyn Host>) -> anyhow::Result<Self> {
        let library = library();
        let mut exists = Command::new("test");
        exists.arg("-e").arg(&library);
        if !host.run(exists)?.status.success() {
            return Err(Skip("setting a node's clock needs libfaketime").into());
        }
        let file = host.write(FILE, &ahead(0))?;
        Ok(Self { host: Arc::clone(host), library, file, processes: Vec::new() })
    }

    /// Sets the clock's offset, which takes effect within a second.
    pub(super) fn set(&self, ahead_s: i64) -> anyhow::Result<()> {
        // Replace the file atomically, since the node may read it at any moment.
        let next = self.host.write("clock.next", &ahead(ahead_s))?;
        let mut replace = Command::new("mv");
        replace.arg(next).arg(&self.file);
        let output = self.host.run(replace).context("setting the clock")?;
        ensure!(output.status.success(), "the clock stays as it is");
        Ok(())
    }

    /// Makes the command use this clock.
    pub(super) fn apply_to(&self, command: &mut Command) {
        command
            .env("LD_PRELOAD", &self.library)
            .env("FAKETIME_TIMESTAMP_FILE", &self.file)
            .env("FAKETIME_CACHE_DURATION", "1")
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    }

    /// Records the PID of a process that uses this clock, so that its libfaketime files are removed on drop.
    pub(super) fn register_process(&mut self, process: u32) {
        self.processes.push(process);
    }
}

impl Drop for WallClock {
    fn drop(&mut self) {
        let mut remove = Command::new("rm");
        remove.arg("-f");
        for process in &self.processes {
            remove.arg(format!("/dev/shm/faketime_shm_{process}"));
            remove.arg(format!("/dev/shm/sem.faketime_sem_{process}"));
        }
        // Ignore a failure to remove the files, since leftovers are harmless.
        let _ = self.host.run(remove);
    }
}

fn library() -> PathBuf {
    format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH).into()
}

/// Whether the clocks of nodes on this machine can be set.
pub(crate) fn has_libfaketime() -> bool {
    library().exists()
}

fn ahead(ahead_s: i64) -> String {
    format!("{ahead_s:+}\n")
}
