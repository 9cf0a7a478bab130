//! What a run did: a hash of every turn, packet and log line, and the log of all machines in order.

use std::fmt::{self, Write as _};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tracing::field::Field;
use tracing::{Event, Level, Metadata, span};

use crate::c_library::heap;
use crate::os::process::ProcessId;
use crate::os::{clock, threads};

/// The machine that wrote a line. The main thread has none.
pub(crate) type Source = Option<crate::os::MachineId>;

static HASH: AtomicU64 = AtomicU64::new(0);
/// Lines that the main thread has not taken yet.
static LINES: Mutex<Vec<Line>> = Mutex::new(Vec::new());

pub(crate) struct Line {
    pub(crate) time_ms: u64,
    pub(crate) source: Source,
    pub(crate) process: Option<ProcessId>,
    pub(crate) level: Level,
    pub(crate) text: String,
}

pub(crate) fn mix(value: u64) {
    HASH.store((HASH.load(Relaxed).rotate_left(23) ^ value).wrapping_mul(0x9E37_79B9_7F4A_7C15), Relaxed);
}

pub(crate) fn mix_bytes(bytes: &[u8]) {
    mix(crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, bytes));
}

pub(crate) fn hash() -> u64 {
    HASH.load(Relaxed)
}

pub(crate) fn take_lines() -> Vec<Line> {
    std::mem::take(&mut LINES.lock().expect("logging does not panic"))
}

/// Collects the log. With `shown`, the lines up to that level also go to standard error.
pub(crate) fn start(shown: Option<Level>) {
    tracing::subscriber::set_global_default(Collector { shown }).expect("a process has one run");
}

struct Collector {
    shown: Option<Level>,
}

impl tracing::Subscriber for Collector {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let level_max = self.shown.map_or(Level::INFO, |shown| shown.max(Level::INFO));
        let is_raft = metadata.target().starts_with("openraft");
        metadata.is_event() && *metadata.level() <= level_max && (!is_raft || level_max == Level::TRACE)
    }

    fn event(&self, event: &Event<'_>) {
        // Showing the log must not move the run's own allocations.
        let takes_turns = heap::set_takes_turns(false);
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = if field.name() == "message" {
                write!(text, "{value:?}")
            } else {
                write!(text, " {field}={value:?}")
            };
        });
        let source = threads::current().map(|caller| caller.machine);
        let process = threads::current().map(|caller| caller.process);
        let line = Line { time_ms: clock::now_ms(), source, process, level: *event.metadata().level(), text };
        if self.shown.is_some_and(|shown| line.level <= shown) {
            crate::c_library::write_real_stderr(&format!("{line}\n"));
        }
        if line.level <= Level::INFO && !event.metadata().target().starts_with("openraft") {
            mix_bytes(line.text.as_bytes());
            LINES.lock().expect("logging does not panic").push(line);
        }
        heap::set_takes_turns(takes_turns);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let source = match self.source {
            None => "plan".to_owned(),
            Some(0) => "admin".to_owned(),
            Some(machine) => format!("node {machine}"),
        };
        write!(
            f,
            "{:4}.{:03} {source:6} {:5} {:.600}",
            self.time_ms / 1000,
            self.time_ms % 1000,
            self.level,
            self.text
        )
    }
}
