//! The advice as text and as JSON.

use std::fmt;
use std::path::PathBuf;

use serde::Serialize;

use super::commands;
use crate::api::broker::log_dirs::Directory;
use crate::cli::forecast::time;
use crate::cli::log_dirs::{bytes, quote};
use crate::pressure::advice::groups::Unread;
use crate::pressure::advice::{Advice, Note, Remedy, Risk};
use crate::pressure::report::{DirectoryPressure, InodePressure};

/// The indentation of the lines below an option's size.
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
    /// The bytes to free until it is online and below the high watermark.
    excess_bytes: Option<u64>,
    inodes: Option<InodePressure>,
    options: Vec<Suggestion>,
    notes: Vec<String>,
}

#[derive(Serialize)]
struct Suggestion {
    risk: Risk,
    topic: String,
    description: String,
    command: String,
    freed_bytes: u64,
    freed_inodes: u64,
    /// Whether the text shows them.
    #[serde(skip)]
    are_inodes_short: bool,
    is_lower_bound: bool,
    unread: Vec<Unread>,
    is_unread_incomplete: bool,
}

impl DirectoryAdvice {
    pub(super) fn new(
        directory: &Directory,
        measured: Option<&DirectoryPressure>,
        advice: &Advice,
        address: &str,
    ) -> Self {
        let suggest = |remedy: &Remedy| Suggestion {
            risk: remedy.risk,
            topic: remedy.topic.clone(),
            description: commands::description(remedy),
            command: commands::command(remedy, address),
            freed_bytes: remedy.freed.bytes,
            freed_inodes: remedy.freed.inodes,
            are_inodes_short: measured.is_some_and(DirectoryPressure::is_short_of_inodes),
            is_lower_bound: remedy.is_lower_bound,
            unread: remedy.unread.clone(),
            is_unread_incomplete: remedy.is_unread_incomplete,
        };
        Self {
            path: directory.path.clone(),
            state: directory.state.clone(),
            total_bytes: directory.total_bytes,
            usable_bytes: directory.usable_bytes,
            excess_bytes: measured.map(|measured| measured.excess_bytes),
            inodes: measured.and_then(|measured| measured.inodes),
            options: advice.remedies.iter().map(suggest).collect(),
            notes: advice.notes.iter().map(|note| explain(note, address)).collect(),
        }
    }
}

fn explain(note: &Note, address: &str) -> String {
    match note {
        Note::NoRoomElsewhere => {
            "No other directory of the cluster has room for a replica of this one.".to_owned()
        }
        Note::OnlyCompacted(topic) => format!(
            "A shorter retention frees nothing of {topic}, because its cleanup.policy is compact. Compaction, a move \
             or another policy can."
        ),
        Note::NotRolled(topic, active_bytes) => format!(
            "{} of {topic} are in active segments. They are compacted once segment.bytes or segment.ms rolls them, \
             or the directory is saturated.",
            bytes(*active_bytes)
        ),
        Note::LargeSegments(topic) => format!(
            "Retention deletes whole segments, so it cannot free the older half of {topic}. Deleting records can, and \
             a smaller segment.bytes helps from now on."
        ),
        Note::CleanerOff(topic) => format!("{topic} is not compacted, because log.cleaner.enable is false."),
        Note::Damaged(partition) => format!(
            "{partition} has damaged records. It is not compacted or split until they are repaired or given up; \
             `plimsoll log-dirs` lists them."
        ),
        Note::OpenTransaction { partition, transaction, held_bytes } => format!(
            "A transaction of producer {} in {partition} has been open for at least {}, and keeps {} from compaction \
             and tiering. If it outlasts its timeout, it hangs, and this aborts it:\n  kafka-transactions \
             --bootstrap-server {address} abort --topic={} --partition={} --start-offset={}",
            transaction.producer_id,
            time(transaction.age_s),
            bytes(*held_bytes),
            quote(partition.topic.as_str()),
            partition.partition,
            transaction.first_offset
        ),
        Note::Leaving(partition) => format!(
            "{partition} is being reassigned to other brokers. Its space is freed when they have caught up."
        ),
        Note::Internal(topic, size_bytes) => format!(
            "{topic} takes {}. A saturated directory frees its obsolete records by itself. The others go when their \
             groups or transactional ids are deleted or expire.",
            bytes(*size_bytes)
        ),
        Note::OtherFiles(size_bytes) => format!(
            "About {} of the filesystem are not this broker's records. Look for other programs' files, snapshots \
             and deleted segments that await file.delete.delay.ms.",
            bytes(*size_bytes)
        ),
        Note::RemoteStorageFails(problem) => {
            format!("Tiered storage may not free local segments: {}", problem.escape_debug())
        }
    }
}

const fn heading(risk: Risk) -> &'static str {
    match risk {
        Risk::Lossless => "Loses nothing",
        Risk::SupersededRecords => "Deletes superseded records, as the topic allows",
        Risk::ConsumedRecords => "Deletes consumed records",
        Risk::DamagedRecords => "Gives up records that are damaged on every replica",
        Risk::StrayLog => "DELETES A STRAY LOG",
        Risk::RemovedSegments => "Gives up files that were removed by hand",
        Risk::OldestRecords => "DELETES THE OLDEST RECORDS, read or not",
        Risk::AllRecords => "DELETES ALL RECORDS of some partitions",
        Risk::WholeTopic => "DELETES A TOPIC",
    }
}

impl fmt::Display for BrokerAdvice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.directories.is_empty() {
            return writeln!(f, "every log directory of broker {} has space", self.broker);
        }
        for directory in &self.directories {
            let (path, state) = (directory.path.display(), &directory.state);
            let (usable, total) = (bytes(directory.usable_bytes), bytes(directory.total_bytes));
            writeln!(f, "{path} of broker {} is {state}: {usable} of {total} are free.", self.broker)?;
            if let Some(excess) = directory.excess_bytes.filter(|bytes| *bytes > 0) {
                writeln!(f, "With {} more it is online and below its high watermark.", bytes(excess))?;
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
        Ok(())
    }
}

impl fmt::Display for Suggestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let freed = format!("{}{}", if self.is_lower_bound { ">" } else { "" }, bytes(self.freed_bytes));
        writeln!(f, "  {freed:>11}  {}", self.description)?;
        if self.are_inodes_short && self.freed_inodes > 0 {
            writeln!(f, "{INDENT}Frees {} inodes.", self.freed_inodes)?;
        }
        for Unread { group, records } in &self.unread {
            // A group's name is any text that a client chose.
            let group = quote(&group.escape_debug().to_string());
            writeln!(f, "{INDENT}Group {group} loses up to {records} unread records.")?;
        }
        if self.is_unread_incomplete {
            writeln!(f, "{INDENT}Groups may lose unread records: not every offset is known.")?;
        }
        writeln!(f, "{INDENT}{}", self.command)
    }
}
