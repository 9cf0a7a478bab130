//! Reads the nodes' logs, for triggers, rare branches, offline directories and fenced brokers.

use super::World;
use crate::check::{self, Kind, report};
use crate::os::clock;
use crate::plan::Trigger;
use crate::trace::{self, Line};

/// Each of these log messages stands for a rare branch, which a long search must reach.
pub(crate) const BRANCHES: &[&str] = &[
    "a broker's process has ended",
    "a withdrawn replica has diverged",
    "cannot write the group's state; rolling back",
    "compacted a log",
    "continuing after remote records that no replica has",
    "deleted local records that are in remote storage",
    "downgraded group",
    "elected a leader by unclean recovery",
    "fencing broker",
    "found a stray log",
    "giving up leadership of the quorum",
    "log directory is full",
    "log directory is offline",
    "log directory is online again",
    "log directory is stalled",
    "offsets have expired",
    "raised the leader epoch",
    "received a signal during start-up",
    "remote storage is failing",
    "repaired damaged records",
    "restored a log's files",
    "retention deleted segments",
    "static member rejoined",
    "the log has moved",
    "transaction timed out",
    "truncated fully, and continuing after the remote records",
    "truncating a torn, unsynced tail",
    "truncating fully and starting at the leader's log start",
    "truncating to the leader's diverging offset",
    "upgraded group",
];

pub(crate) const PANIC: &str = "panicked at";

impl World {
    pub(super) async fn follow_log(&self) {
        loop {
            self.read_log();
            let awaits_line = matches!(*self.awaited.borrow(), Some((Trigger::Log(_), _)));
            clock::sleep(if awaits_line { 20 } else { 500 }).await;
        }
    }

    pub(crate) fn read_log(&self) {
        for Line { time_ms, source, process, text, .. } in trace::take_lines() {
            let Some(node) = source else { continue };
            if text.starts_with(PANIC) {
                report(Kind::Panic, format!("machine {node} {text}"));
            }
            if self.is_second_process(node, process) {
                continue;
            }
            BRANCHES
                .iter()
                .filter(|branch| text.starts_with(**branch))
                .for_each(|branch| check::count(branch));
            self.fire(node, |trigger| matches!(trigger, Trigger::Log(awaited) if text.contains(awaited)));
            if text.starts_with("started ") && process == self.process(node) {
                self.node(node, |node| node.has_started = true);
            } else if text.starts_with("log directory is offline") {
                if self.health.borrow().is_undisturbed_since(node, time_ms) {
                    report(Kind::FaultSpreads, format!("node {node} says at {time_ms} ms: {text:.400}"));
                }
            } else if text.starts_with("this controller is the active one") {
                self.health.borrow_mut().active_controller = node;
            } else if text.starts_with("memory budget") {
                self.node(node, |node| node.is_registered = false);
            } else if text.starts_with("broker state changed from=Registering") {
                self.node(node, |node| node.is_registered = true);
            } else if let Some(Ok(broker)) =
                text.strip_prefix("fencing broker: heartbeat session expired broker=").map(str::parse)
            {
                let session_ms = self.plan.cluster.number("broker.session.timeout.ms") as u64;
                if self.node(broker, |node| node.is_registered)
                    && self
                        .health
                        .borrow()
                        .is_undisturbed_since(broker, time_ms.saturating_sub(session_ms + 15_000))
                {
                    report(
                        Kind::Fenced,
                        format!("controller {node} has fenced broker {broker} at {time_ms} ms"),
                    );
                }
            }
        }
    }
}
