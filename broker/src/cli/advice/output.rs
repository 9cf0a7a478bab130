//! Formats the suggestions for freeing disk space as text or JSON.

use std::fmt;
use std::path::PathBuf;

use admin::terminal::{bytes, quote};
use serde::Serialize;
use wire::ids::TopicPartition;

use super::commands::{self, Invocation, Style};
use crate::api::broker::log_dirs::Directory;
use crate::cli::forecast::time;
use crate::pressure::advice::groups::Unread;
use crate::pressure::advice::{Action, Advice, Note, Remedy, Risk};
use crate::pressure::report::{DirectoryPressure, InodePressure};

/// The indentation of a suggestion's detail lines, which follow the line that shows how much space it frees.
const INDENT: &str = "               ";

#[derive(Serialize)]
pub(in crate::cli) struct BrokerAdvice {
    pub(super) broker: i32,
    pub(in crate::cli) directories: Vec<DirectoryAdvice>,
}

#[derive(Serialize)]
pub(in crate::cli) struct DirectoryAdvice {
    pub(in crate::cli) path: PathBuf,
    state: String,
    total_bytes: u64,
    usable_bytes: u64,
    /// The bytes to free for the directory to be online and below the high disk watermark.
    excess_bytes: Option<u64>,
    inodes: Option<InodePressure>,
    pub(in crate::cli) options: Vec<Suggestion>,
    pub(in crate::cli) notes: Vec<String>,
}

#[derive(Clone, Serialize)]
pub(in crate::cli) struct Suggestion {
    pub(in crate::cli) risk: Risk,
    pub(in crate::cli) topic: String,
    pub(in crate::cli) description: String,
    pub(in crate::cli) command: String,
    #[serde(skip)]
    pub(in crate::cli) invocation: Invocation,
    /// The partition that the suggested command moves, if any.
    #[serde(skip)]
    pub(in crate::cli) moved: Option<TopicPartition>,
    #[serde(skip)]
    pub(in crate::cli) releases_hold: bool,
    pub(in crate::cli) freed_bytes: u64,
    pub(in crate::cli) freed_inodes: u64,
    /// Whether the directory is short of inodes. If so, the text output shows `freed_inodes`.
    #[serde(skip)]
    are_inodes_short: bool,
    is_lower_bound: bool,
    unread: Vec<Unread>,
    pub(in crate::cli) is_unread_incomplete: bool,
}

impl Suggestion {
    pub(in crate::cli) fn new(remedy: &Remedy, style: &Style<'_>, are_inodes_short: bool) -> Self {
        let invocation = commands::invocation(remedy, style);
        Self {
            risk: remedy.risk,
            topic: remedy.topic.clone(),
            description: commands::description(remedy),
            command: invocation.line(style.is_for_script),
            invocation,
            moved: match remedy.action {
                Action::Move { partition, .. } => Some(TopicPartition::new(&remedy.topic, partition)),
                _ => None,
            },
            releases_hold: remedy.action == Action::ReleaseHold,
            freed_bytes: remedy.freed.bytes,
            freed_inodes: remedy.freed.inodes,
            are_inodes_short,
            is_lower_bound: remedy.is_lower_bound,
            unread: remedy.unread.clone(),
            is_unread_incomplete: remedy.is_unread_incomplete,
        }
    }

    /// The freed size, formatted for display.
    pub(in crate::cli) fn freed(&self) -> String {
        format!("{}{}", if self.is_lower_bound { ">" } else { "" }, bytes(self.freed_bytes))
    }

    /// The effects of the suggested command, as lines to print below its description.
    pub(in crate::cli) fn effects(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if self.are_inodes_short && self.freed_inodes > 0 {
            lines.push(format!("Frees {} inodes.", self.freed_inodes));
        }
        for Unread { group, records } in &self.unread {
            // Escape the group id, because a client can put any characters in it.
            let group = quote(&group.escape_debug().to_string());
            lines.push(format!("Group {group} loses up to {records} unread records."));
        }
        if self.is_unread_incomplete {
            lines.push("Groups may lose unread records: not every offset is known.".to_owned());
        }
        lines
    }
}

impl DirectoryAdvice {
    pub(super) fn new(
        directory: &Directory,
        measured: Option<&DirectoryPressure>,
        advice: &Advice,
        style: &Style<'_>,
    ) -> Self {
        let are_inodes_short = measured.is_some_and(DirectoryPressure::is_short_of_inodes);
        let suggest = |remedy: &Remedy| Suggestion::new(remedy, style, are_inodes_short);
        Self {
            path: directory.path.clone(),
            state: directory.state.clone(),
            total_bytes: directory.total_bytes,
            usable_bytes: directory.usable_bytes,
            excess_bytes: measured.map(|measured| measured.excess_bytes),
            inodes: measured.and_then(|measured| measured.inodes),
            options: advice.remedies.iter().map(suggest).collect(),
            notes: advice.notes.iter().map(|note| explain(note, style)).collect(),
        }
    }
}

fn explain(note: &Note, style: &Style<'_>) -> String {
    match note {
        Note::NoRoomElsewhere => {
            "No other directory of the cluster has room for a replica of this one, or a hold keeps replicas from it."
                .to_owned()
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
             and tiering. If it outlasts its timeout, it hangs, and this aborts it:\n  {}",
            transaction.producer_id,
            time(transaction.age_s),
            bytes(*held_bytes),
            commands::abort(partition, transaction.first_offset, style).line(style.is_for_script)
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

pub(in crate::cli) const fn heading(risk: Risk) -> &'static str {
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
            let path = directory.path.display();
            let state = &directory.state;
            let usable = bytes(directory.usable_bytes);
            let total = bytes(directory.total_bytes);
            writeln!(f, "{path} of broker {} is {state}: {usable} of {total} are free.", self.broker)?;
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
        writeln!(f, "  {:>11}  {}", self.freed(), self.description)?;
        self.effects().iter().try_for_each(|line| writeln!(f, "{INDENT}{line}"))?;
        writeln!(f, "{INDENT}{}", self.command)
    }
}
