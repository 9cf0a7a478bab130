//! Formats the suggestions for freeing disk space as text or JSON.

use std::fmt;
use std::path::PathBuf;

use admin::terminal::bytes;
use serde::Serialize;

use super::Suggestion;
use crate::api::broker::log_dirs::Directory;
use crate::pressure::advice::usage::Freed;
use crate::pressure::advice::{Need, Risk};
use crate::pressure::report::{DirectoryPressure, InodePressure};

/// The indentation of a suggestion's detail lines, which follow the line that shows how much space it frees.
const INDENT: &str = "               ";

#[derive(Serialize)]
pub(super) struct BrokerAdvice {
    pub(super) broker: i32,
    pub(super) directories: Vec<DirectoryAdvice>,
}

#[derive(Serialize)]
pub(super) struct DirectoryAdvice {
    path: PathBuf,
    state: String,
    total_bytes: u64,
    usable_bytes: u64,
    /// The bytes to free for the directory to be online and below the high disk watermark.
    excess_bytes: Option<u64>,
    /// The bytes from which the size of a trim follows.
    needed_bytes: u64,
    #[serde(skip)]
    has_room_to_return: bool,
    inodes: Option<InodePressure>,
    options: Vec<Suggestion>,
    notes: Vec<String>,
}

impl DirectoryAdvice {
    pub(super) fn new(
        directory: &Directory,
        measured: Option<&DirectoryPressure>,
        need: Need,
        options: Vec<Suggestion>,
        notes: Vec<String>,
    ) -> Self {
        Self {
            path: directory.path.clone(),
            state: directory.state.clone(),
            total_bytes: directory.total_bytes,
            usable_bytes: directory.usable_bytes,
            excess_bytes: measured.map(|measured| measured.excess_bytes),
            needed_bytes: need.missing.bytes,
            has_room_to_return: need.is_saturated
                && need.missing == Freed::default()
                && measured.is_some_and(|measured| measured.has_room_to_return),
            inodes: measured.and_then(|measured| measured.inodes),
            options,
            notes,
        }
    }
}

pub(in crate::cli) const fn heading(risk: Risk) -> &'static str {
    match risk {
        Risk::Lossless => "Loses nothing",
        Risk::SupersededRecords => "Deletes superseded records, as the topic allows",
        Risk::ConsumedRecords => "Deletes consumed records",
        Risk::DamagedRecords => "Gives up records that are damaged on every replica",
        Risk::StrayLog => "DELETES A STRAY LOG",
        Risk::RemovedSegments => "Gives up files that were removed by hand",
        Risk::OldestRecords => "DELETES THE OLDEST RECORDS, read or not",
        Risk::AllRecords => "DELETES UP TO ALL RECORDS of some partitions",
        Risk::WholeTopic => "DELETES A TOPIC",
    }
}

impl fmt::Display for BrokerAdvice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.directories.is_empty() {
            return writeln!(f, "every log directory of broker {} has space", self.broker);
        }
        for directory in &self.directories {
            let path = directory.path.display();
            let state = &directory.state;
            let usable = bytes(directory.usable_bytes);
            let total = bytes(directory.total_bytes);
            writeln!(f, "{path} of broker {} is {state}: {usable} of {total} are free.", self.broker)?;
            if state == "saturated" && directory.needed_bytes > 0 {
                writeln!(f, "It needs {} more to come back online.", bytes(directory.needed_bytes))?;
            } else if directory.has_room_to_return {
                writeln!(
                    f,
                    "Its filesystem reports room to come back online. If it stays saturated, see the broker's log."
                )?;
            }
            if let Some(excess) = directory.excess_bytes.filter(|bytes| *bytes > 0) {
                writeln!(f, "With {} more it is online and below its high disk watermark.", bytes(excess))?;
            }
            if let Some(inodes) = directory.inodes.filter(|inodes| inodes.is_short) {
                writeln!(
                    f,
                    "It is short of inodes: {} of {} are free, and it needs {} more. Each segment takes three or four, \
                     so a larger segment.bytes or segment.ms saves some.",
                    inodes.free, inodes.total, inodes.excess
                )?;
            }
            writeln!(
                f,
                "Enlarging the filesystem loses nothing, and neither does tiered storage (remote.log.storage.url).\n\
                 Each size below is freed by that option alone."
            )?;
            if state != "saturated" {
                writeln!(f, "Space returns after the next retention check and file.delete.delay.ms.")?;
            }
            for options in directory.options.chunk_by(|a, b| a.risk == b.risk) {
                options.first().map_or(Ok(()), |first| writeln!(f, "\n{}:", heading(first.risk)))?;
                options.iter().try_for_each(|option| write!(f, "{option}"))?;
            }
            writeln!(f)?;
            directory.notes.iter().try_for_each(|note| writeln!(f, "{note}"))?;
        }
        writeln!(f, "`plimsoll free` carries these out, for the whole cluster.")
    }
}

impl fmt::Display for Suggestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "  {:>11}  {}", self.freed(), self.summary())?;
        self.effects().iter().try_for_each(|line| writeln!(f, "{INDENT}{line}"))?;
        writeln!(f, "{INDENT}{}", self.command)
    }
}
