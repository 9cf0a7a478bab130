//! The start offset of each leader epoch (KIP-101), kept in `leader-epoch-checkpoint`.

use std::path::Path;

use wire::ids::{LeaderEpoch, Offset};

use super::{io, names};
use crate::FileError;

/// The first offset that was appended in an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EpochStart {
    pub(super) epoch: LeaderEpoch,
    pub(super) start_offset: Offset,
}

/// A log's leader epochs, in ascending order of both epoch and start offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Epochs(Vec<EpochStart>);

impl Epochs {
    /// Records that `epoch` starts at `start_offset`. Returns whether that changed anything.
    pub(super) fn begin(&mut self, epoch: LeaderEpoch, start_offset: Offset) -> bool {
        if epoch < LeaderEpoch(0) || self.0.last().is_some_and(|last| last.epoch == epoch) {
            return false;
        }
        // Drop conflicting entries: an earlier leader's records from `start_offset` on were truncated.
        self.0.retain(|entry| entry.epoch < epoch && entry.start_offset < start_offset);
        self.0.push(EpochStart { epoch, start_offset });
        debug_assert!(self.is_ordered(), "epochs out of order: {self:?}");
        true
    }

    fn is_ordered(&self) -> bool {
        self.0.is_sorted_by(|a, b| a.epoch < b.epoch && a.start_offset <= b.start_offset)
    }

    /// Corrects the epoch entries to match a batch of `epoch` at `offset..next_offset`. Entries that contradict
    /// the batch are left over from before a truncation, and are removed.
    pub(super) fn confirm(&mut self, epoch: LeaderEpoch, offset: Offset, next_offset: Offset) {
        let inside = offset.plus(1)..next_offset;
        if self.0.iter().any(|entry| inside.contains(&entry.start_offset)) {
            self.truncate(inside.start);
        }
        if self.epoch_at(offset) != Some(epoch) {
            self.truncate(offset);
            self.begin(epoch, offset);
        }
    }

    /// Returns the first offset in `start_offset..end_offset` at which the two logs have different leader epochs, or
    /// `end_offset` if they agree throughout.
    pub(super) fn common_end(&self, other: &Self, start_offset: Offset, end_offset: Offset) -> Offset {
        let begins = self.0.iter().chain(&other.0).map(|entry| entry.start_offset).chain([start_offset]);
        let within = begins.filter(|offset| (start_offset..end_offset).contains(offset));
        within.filter(|offset| self.epoch_at(*offset) != other.epoch_at(*offset)).min().unwrap_or(end_offset)
    }

    pub(super) fn from_starts(starts: &[(LeaderEpoch, Offset)]) -> Self {
        let mut epochs = Self::default();
        for (epoch, start_offset) in starts {
            epochs.begin(*epoch, *start_offset);
        }
        epochs
    }

    /// Prepends the entries of `earlier` that start before this log's first epoch, or before `end_offset` if it
    /// has none.
    pub(super) fn prepend(&mut self, earlier: &[(LeaderEpoch, Offset)], end_offset: Offset) {
        let first = self.starts().next().unwrap_or(end_offset);
        let earlier = earlier.iter().copied().filter(|(_, start_offset)| *start_offset < first);
        *self = Self::from_starts(&earlier.chain(self.entries()).collect::<Vec<_>>());
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
        self.0.iter().map(|entry| (entry.epoch, entry.start_offset))
    }

    /// The first offset of each epoch.
    pub(super) fn starts(&self) -> impl Iterator<Item = Offset> {
        self.0.iter().map(|entry| entry.start_offset)
    }

    pub(super) fn latest(&self) -> Option<LeaderEpoch> {
        self.0.last().map(|entry| entry.epoch)
    }

    /// The epoch of the record at `offset`.
    pub(super) fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.0.iter().rfind(|entry| entry.start_offset <= offset).map(|entry| entry.epoch)
    }

    /// Returns the largest epoch that is at most `epoch`, with its end offset, as for `OffsetForLeaderEpoch`. Returns
    /// `None` if the end offset is unknown.
    pub(super) fn end_of(&self, epoch: LeaderEpoch, end_offset: Offset) -> Option<(LeaderEpoch, Offset)> {
        if self.latest() == Some(epoch) {
            return Some((epoch, end_offset));
        }
        let next = self.0.iter().find(|entry| entry.epoch > epoch)?;
        let floor = self.0.iter().rfind(|entry| entry.epoch <= epoch);
        Some((floor.map_or(epoch, |entry| entry.epoch), next.start_offset))
    }

    /// Removes the epochs that start at or after `end_offset`. Returns whether any were removed.
    pub(super) fn truncate(&mut self, end_offset: Offset) -> bool {
        let before = self.0.len();
        self.0.retain(|entry| entry.start_offset < end_offset);
        before != self.0.len()
    }

    /// Removes the epochs that end before `start_offset`. Returns whether anything changed.
    pub(super) fn advance_start(&mut self, start_offset: Offset) -> bool {
        let before = self.0.iter().take_while(|entry| entry.start_offset <= start_offset).count();
        self.0.drain(..before.saturating_sub(1));
        match self.0.first_mut() {
            Some(first) if first.start_offset < start_offset => {
                first.start_offset = start_offset;
                true
            }
            _ => before > 1,
        }
    }

    /// Reads `leader-epoch-checkpoint`, or returns `None` if it is damaged. A missing or empty file means that the
    /// log has no epochs yet; Kafka creates the file empty.
    pub(super) fn load(dir: &Path) -> Result<Option<Self>, FileError> {
        let content = io::read(&dir.join(names::EPOCHS))?.filter(|content| !content.is_empty());
        let Some(content) = content else { return Ok(Some(Self::default())) };
        Ok(std::str::from_utf8(&content).ok().and_then(Self::parse))
    }

    fn parse(content: &str) -> Option<Self> {
        let mut lines = content.lines();
        let version: i32 = lines.next()?.trim().parse().ok()?;
        let count: usize = lines.next()?.trim().parse().ok()?;
        let entries: Option<Vec<_>> = lines
            .map(|line| {
                let (epoch, start_offset) = line.trim().split_once(' ')?;
                let epoch = LeaderEpoch(epoch.parse().ok()?);
                Some(EpochStart { epoch, start_offset: Offset(start_offset.trim().parse().ok()?) })
            })
            .collect();
        let entries = entries.filter(|entries| version == 0 && entries.len() == count)?;
        Some(Self(entries)).filter(Self::is_ordered)
    }

    pub(super) fn save(&self, dir: &Path) -> Result<(), FileError> {
        io::replace(&dir.join(names::EPOCHS), self.content().as_bytes())
    }

    /// Writes the checkpoint over the old one, for a disk without room for both. Returns false if that is not possible.
    /// A crash can leave a damaged checkpoint, which recovery rebuilds.
    pub(super) fn overwrite(&self, dir: &Path) -> Result<bool, FileError> {
        io::overwrite(dir.join(names::EPOCHS), self.content().as_bytes())
    }

    fn content(&self) -> String {
        debug_assert!(self.is_ordered(), "the checkpoint would be unreadable: {self:?}");
        let mut content = format!("0\n{}\n", self.0.len());
        for entry in &self.0 {
            content.push_str(&format!("{} {}\n", entry.epoch, entry.start_offset));
        }
        content
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> Epochs {
        let entry = |&(epoch, offset): &(i32, i64)| EpochStart {
            epoch: LeaderEpoch(epoch),
            start_offset: Offset(offset),
        };
        Epochs(entries.iter().map(entry).collect())
    }

    #[test]
    fn an_epoch_ends_where_the_next_begins() {
        let epochs = epochs(&[(2, 10), (5, 20), (6, 40)]);
        let end_of = |epoch| epochs.end_of(LeaderEpoch(epoch), Offset(50)).map(|(e, o)| (e.0, o.0));
        assert_eq!(end_of(1), Some((1, 10)));
        assert_eq!(end_of(2), Some((2, 20)));
        assert_eq!(end_of(4), Some((2, 20)));
        assert_eq!(end_of(6), Some((6, 50)));
        assert_eq!(end_of(7), None);
    }

    #[test]
    fn a_new_epoch_replaces_those_from_its_start_offset_on() {
        let mut found = epochs(&[(2, 10), (5, 20), (6, 40)]);
        assert!(found.begin(LeaderEpoch(8), Offset(20)));
        assert_eq!(found, epochs(&[(2, 10), (8, 20)]));
        assert!(!found.begin(LeaderEpoch(8), Offset(30)));
    }

    #[test]
    fn batches_correct_a_checkpoint_from_before_a_truncation() {
        // The checkpoint is stale: the log was since truncated to offset 90 and refetched, so epoch 1 now runs to 120
        // and is followed by epoch 3.
        let mut found = epochs(&[(1, 0), (2, 100)]);
        for (epoch, offset, next_offset) in [(1, 50, 90), (1, 90, 110), (1, 110, 120), (3, 120, 130)] {
            found.confirm(LeaderEpoch(epoch), Offset(offset), Offset(next_offset));
        }
        assert_eq!(found, epochs(&[(1, 0), (3, 120)]));
    }

    #[test]
    fn logs_differ_from_the_first_record_that_another_leader_wrote() {
        let log = epochs(&[(2, 10), (5, 20), (6, 40)]);
        for (other, end_offset, expected) in [
            (epochs(&[(2, 10), (5, 20), (6, 40)]), 50, 50),
            (epochs(&[(2, 10), (5, 20), (7, 40)]), 50, 40),
            (epochs(&[(2, 10), (5, 20)]), 50, 40),
            // Only `log` has epoch 6, but that epoch has no records below the end offset of 40, so the two logs agree
            // throughout.
            (epochs(&[(2, 10), (5, 20)]), 40, 40),
            (epochs(&[(3, 10)]), 50, 15),
        ] {
            assert_eq!(log.common_end(&other, Offset(15), Offset(end_offset)), Offset(expected), "{other:?}");
        }
    }

    #[test]
    fn epochs_are_trimmed_to_the_log_start_and_end() {
        let mut found = epochs(&[(2, 10), (5, 20), (6, 40)]);
        assert!(found.advance_start(Offset(25)));
        assert_eq!(found, epochs(&[(5, 25), (6, 40)]));
        assert!(!found.advance_start(Offset(25)));
        assert!(found.truncate(Offset(40)));
        assert_eq!(found, epochs(&[(5, 25)]));
    }

    #[test]
    fn the_checkpoint_round_trips_and_damage_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Epochs::load(dir.path()).unwrap().unwrap(), Epochs::default());
        let saved = epochs(&[(2, 10), (5, 20)]);
        saved.save(dir.path()).unwrap();
        assert_eq!(std::fs::read_to_string(dir.path().join(names::EPOCHS)).unwrap(), "0\n2\n2 10\n5 20\n");
        assert_eq!(Epochs::load(dir.path()).unwrap().unwrap(), saved);
        std::fs::write(dir.path().join(names::EPOCHS), "").unwrap();
        assert_eq!(Epochs::load(dir.path()).unwrap(), Some(Epochs::default()));
        for damaged in ["0\n2\n2 10\n", "0\n1\nx 3\n", "1\n0\n", "0\n2\n5 1\n2 9\n", "\0\0\0"] {
            std::fs::write(dir.path().join(names::EPOCHS), damaged).unwrap();
            assert_eq!(Epochs::load(dir.path()).unwrap(), None);
        }
    }
}
