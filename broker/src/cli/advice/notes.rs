//! Explains what else holds a directory's space, and the work that is under way in it.

use admin::terminal::bytes;

use super::commands::{self, Style};
use crate::cli::forecast::time;
use crate::pressure::advice::{Advice, Note, Work, WorkKind};

pub(in crate::cli) fn explanations(advice: &Advice, style: &Style<'_>) -> Vec<String> {
    advice
        .work
        .iter()
        .map(describe_work)
        .chain(advice.notes.iter().map(|note| explain(note, style)))
        .collect()
}

pub(in crate::cli) fn describe_work(work: &Work) -> String {
    let topic = &work.topic;
    let size = bytes(work.bytes);
    match work.kind {
        WorkKind::Deletion => format!(
            "{size} of deleted and expired records are still on the disk. They go at the next retention check and after \
             file.delete.delay.ms, and sooner in a saturated directory."
        ),
        WorkKind::Trim => {
            format!("The leaders of {topic} have deleted {size} that the replicas here still have.")
        }
        WorkKind::Move(partition) => {
            format!(
                "{topic}-{partition} is being moved away. That frees {size} when the new replica has caught up."
            )
        }
        WorkKind::Upload => format!("{size} of {topic} are being moved to remote storage."),
        WorkKind::Compaction => format!("Compaction is freeing about {size} of {topic}."),
        WorkKind::RoomElsewhere => format!(
            "Replicas of {size} can move once deleted logs have left other directories, after file.delete.delay.ms."
        ),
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
             or a trim can."
        ),
        Note::NotRolled(topic, active_bytes) => format!(
            "{} of {topic} are in active segments. They are compacted once segment.bytes or segment.ms rolls them, \
             or the directory is saturated.",
            bytes(*active_bytes)
        ),
        Note::CompactionLag(topic) => format!(
            "Compaction leaves the records of {topic} alone for its min.compaction.lag.ms. A shorter lag would delete \
             superseded records, read or not."
        ),
        Note::CleanerOff(topic) => format!("{topic} is not compacted, because log.cleaner.enable is false."),
        Note::Damaged(partition) => format!(
            "{partition} has damaged records. It is not compacted or split until they are repaired or given up; \
             `plimsoll log-dirs` lists them."
        ),
        Note::OpenTransaction { partition, transaction, held_bytes } if transaction.is_withdrawn => format!(
            "A transaction of producer {} was open when this replica of {partition} stopped copying. It keeps {} from \
             compaction and tiering until the directory is online again, even if it has ended.",
            transaction.producer_id,
            bytes(*held_bytes),
        ),
        Note::OpenTransaction { partition, transaction, held_bytes } => format!(
            "A transaction of producer {} in {partition} has been open for at least {}, and keeps {} from compaction \
             and tiering. If it outlasts its timeout, it hangs, and this aborts it:\n  {}",
            transaction.producer_id,
            time(transaction.age_s),
            bytes(*held_bytes),
            commands::abort(partition, transaction.first_offset, style).line(style.is_for_script)
        ),
        Note::Unlisted(size_bytes) => format!(
            "{} belong to topics that ACLs hide from this user, or that are being deleted. No option covers them.",
            bytes(*size_bytes)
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
