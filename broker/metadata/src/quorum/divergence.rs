//! Detects, without I/O, a leader whose log contradicts the entries that this member has applied.
//!
//! Raft rules that out as long as voters keep their files. It happens when a quorum is restored from backups of
//! different times, and the voters with the older backups elect a leader.

use super::format::records::{LogId, StoredVote, Vote};
use super::inspect::Inspection;

/// The facts in a member's files with which every later leader must agree.
#[derive(Clone, Copy, Debug)]
pub(super) struct History {
    /// The member's stored vote. It is marked as `elected` if the log has an entry from the vote's term, because such
    /// an entry shows that the term had a leader.
    vote: Vote,
    /// The last entry that the member is known to have applied.
    applied: Option<LogId>,
    /// Whether a running quorum has confirmed this history: the member has applied a new entry since its process
    /// started. Otherwise the files may come from a backup.
    pub(super) is_confirmed: bool,
}

/// How the leader of `term` contradicts a member's [`History`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Divergence {
    #[error("this controller's files name another leader for epoch {term}")]
    TwoLeaders { term: u64 },
    #[error("the leader of epoch {term} lacks entry {index}, which this controller has applied")]
    MissingEntry { term: u64, index: u64 },
}

impl Divergence {
    pub(super) const fn term(self) -> u64 {
        let (Self::TwoLeaders { term } | Self::MissingEntry { term, .. }) = self;
        term
    }

    /// Returns the vote to store when the member discards its diverged log to copy the leader's. Its `floor` stops
    /// the member, whose log is now empty, from voting for a candidate whose log ends before the leader's term.
    pub(super) fn rejoin_vote(self, own_id: u64, stored: Option<StoredVote>) -> StoredVote {
        let term = self.term().max(stored.map_or(0, |stored| stored.vote.term));
        let floor = Some(LogId { term: self.term(), index: 0 }).max(stored.and_then(|stored| stored.floor));
        StoredVote::rejoining(own_id, term, floor)
    }
}

impl History {
    pub(super) fn of(found: &Inspection, applied_index: Option<u64>, is_confirmed: bool) -> Self {
        let mut vote = found.vote.map(|stored| stored.vote).unwrap_or_default();
        vote.elected |= vote.voted_for.is_some() && found.last().is_some_and(|last| last.term == vote.term);

        let logged = found.entries.iter().map(|entry| entry.id).rfind(|id| Some(id.index) == applied_index);
        Self { vote, applied: logged.max(found.snapshot_last()), is_confirmed }
    }

    /// Returns this history with `applied` as its last applied entry, if that is newer.
    pub(super) fn extended_to(self, applied: Option<LogId>) -> Self {
        if applied > self.applied { Self { applied, is_confirmed: true, ..self } } else { self }
    }

    /// Checks a request's vote, and the ids of some entries in its sender's log.
    pub(super) fn check(&self, sender: Vote, mut ids: impl Iterator<Item = LogId>) -> Result<(), Divergence> {
        // Check only requests from an elected leader of the current or a later term. Candidates and stale leaders may
        // legitimately lack committed entries, and Raft's own rules reject them if they do.
        if !sender.elected || sender.term < self.vote.term {
            return Ok(());
        }
        if self.vote.elected && sender.term == self.vote.term && sender.voted_for != self.vote.voted_for {
            return Err(Divergence::TwoLeaders { term: sender.term });
        }

        let Some(applied) = self.applied else { return Ok(()) };
        // Check whether one of the leader's entries proves that its log lacks `applied`. Terms never decrease along a
        // log, so a log with `applied` cannot have a higher term at or before that index, or a lower term at or after
        // it.
        let excludes_applied = |id: LogId| {
            (id.index <= applied.index && id.term > applied.term)
                || (id.index >= applied.index && id.term < applied.term)
        };
        if ids.any(excludes_applied) {
            return Err(Divergence::MissingEntry { term: sender.term, index: applied.index });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_current_leader_can_contradict_the_history() {
        let leader = |term, id| Vote { term, voted_for: Some(id), elected: true };
        let history =
            History { vote: leader(7, 1), applied: Some(LogId { term: 5, index: 20 }), is_confirmed: false };
        let missing = Err(Divergence::MissingEntry { term: 8, index: 20 });
        for (sender, (term, index), expected) in [
            (leader(7, 1), (5, 20), Ok(())),
            (leader(7, 2), (5, 20), Err(Divergence::TwoLeaders { term: 7 })),
            (Vote { elected: false, ..leader(7, 2) }, (6, 20), Ok(())),
            (leader(6, 2), (6, 20), Ok(())),
            (leader(8, 2), (4, 10), Ok(())),
            (leader(8, 2), (8, 21), Ok(())),
            (leader(8, 2), (8, 20), missing),
            (leader(8, 2), (6, 10), missing),
            (leader(8, 2), (4, 20), missing),
        ] {
            assert_eq!(
                history.check(sender, [LogId { term, index }].into_iter()),
                expected,
                "{sender:?} {index}"
            );
        }
    }
}
