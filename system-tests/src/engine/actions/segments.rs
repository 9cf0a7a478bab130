//! Actions on single segment files.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail};

use super::Injector;
use super::disk::{CORRUPTED, FILES_DELETED};
use crate::cluster::Disk;
use crate::plan::action::SegmentAction;

/// The minimum size of a segment to corrupt, so that the damaged range lies within its batches.
const CORRUPTIBLE_BYTES_MIN: u64 = 1024;

/// The sizes of a topic's segments in one log directory, by partition and base offset.
pub(super) type Segments = BTreeMap<(i32, i64), u64>;

/// What the size of a segment includes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Measure {
    /// The length of its `.log` file.
    Records,
    /// The disk space of all the segment's files, including those renamed for deletion.
    DiskUsage,
}

pub(super) fn list(disk: &Disk, topic: &str, measure: Measure) -> anyhow::Result<Segments> {
    let quoted = shlex::try_quote(topic)?;
    // Ignore the exit status of `find`, which fails if the broker deletes a file during the listing.
    let find = format!("{{ find ./{quoted}-* -mindepth 1 -printf '%s %b %p\\n' 2>/dev/null; true; }}");
    Ok(parse(&disk.output(&find)?, topic, measure))
}

fn parse(listing: &str, topic: &str, measure: Measure) -> Segments {
    let segment = |line: &str| {
        let [length, blocks, path] = *Vec::from_iter(line.splitn(3, ' ')) else { return None };
        let (directory, file) = path.strip_prefix(&format!("./{topic}-"))?.split_once('/')?;
        let (partition, directory_suffix) = directory.split_once('.').unwrap_or((directory, ""));
        let (base, extension) = file.split_once('.')?;
        let bytes = match measure {
            Measure::Records if directory_suffix.is_empty() && extension == "log" => length.parse().ok()?,
            Measure::Records => return None,
            Measure::DiskUsage => blocks.parse::<u64>().ok()? * 512,
        };
        Some(((partition.parse().ok()?, base.parse().ok()?), bytes))
    };
    let mut segments = Segments::new();
    for (key, bytes) in listing.lines().filter_map(segment) {
        *segments.entry(key).or_default() += bytes;
    }
    segments
}

impl Injector<'_> {
    /// Applies an action to the oldest closed segment of one of the node's replicas of `topic`.
    pub(super) fn on_segment(
        &mut self,
        action: SegmentAction,
        id: i32,
        topic: &str,
        offloaded: bool,
    ) -> anyhow::Result<()> {
        let (disk, file, bytes) = self.oldest_closed_segment(id, topic, offloaded)?;
        let (script, mark) = match action {
            SegmentAction::Delete => (format!("rm ./{file}"), FILES_DELETED),
            SegmentAction::Corrupt => {
                let place = format!("bs=512 count=1 seek={}", bytes / 1024);
                (format!("dd if=/dev/zero of=./{file} {place} conv=notrunc,nocreat,fsync"), CORRUPTED)
            }
        };
        disk.shell(&script)?;

        let name = disk.name.clone();
        self.notes.push(format!("the segment is {id}/{name}/{file}"));
        self.state(id).marks.insert((name, mark));
        if action == SegmentAction::Delete {
            self.mark_files_lost(id)?;
        }
        Ok(())
    }

    /// Returns the segment's disk, its path on that disk, and its size.
    fn oldest_closed_segment(
        &self,
        id: i32,
        topic: &str,
        offloaded: bool,
    ) -> anyhow::Result<(&Disk, String, u64)> {
        for disk in &self.cluster.find(id)?.directories {
            let segments = Vec::from_iter(list(disk, topic, Measure::Records)?);
            for replica in segments.chunk_by(|((a, _), _), ((b, _), _)| a == b) {
                let [((partition, base), bytes), ((_, end), _), ..] = *replica else { continue };
                let directory = format!("{topic}-{partition}");
                if bytes > CORRUPTIBLE_BYTES_MIN
                    && (!offloaded || self.is_in_store(disk, &directory, partition, [base, end - 1])?)
                {
                    return Ok((disk, format!("{directory}/{base:020}.log"), bytes));
                }
            }
        }
        let copied = if offloaded { " that the store has too" } else { "" };
        bail!("node {id} has no closed segment of {topic}{copied}")
    }

    fn is_in_store(
        &self,
        disk: &Disk,
        directory: &str,
        partition: i32,
        offsets: [i64; 2],
    ) -> anyhow::Result<bool> {
        let store = self.cluster.store().context("the cluster has no remote storage")?;
        let topic_id = disk.output(&format!("sed -n 's/^topic_id: //p' ./{directory}/partition.metadata"))?;
        let remote = store.segments(&topic_id, partition)?;
        Ok(offsets.iter().all(|offset| remote.iter().any(|segment| segment.contains(offset))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_topics_own_segments_are_listed() {
        let listing = "10 1 ./a-0/005.log\n1 1 ./a-0/005.index\n20 1 ./a-0/000.log.deleted\n\
            30 1 ./a-1.ff-delete/000.log\n40 1 ./a-1-2/000.log\n50 1 ./a-0/partition.metadata";
        assert_eq!(parse(listing, "a", Measure::Records), [((0, 5), 10)].into());
        assert_eq!(
            parse(listing, "a", Measure::DiskUsage),
            [((0, 0), 512), ((0, 5), 1024), ((1, 0), 512)].into()
        );
    }
}
