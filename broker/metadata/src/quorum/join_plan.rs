//! Decides, without I/O, whether a member that has no state may bootstrap a quorum or rejoin one.
//!
//! A voter that lost its files can no longer keep two Raft guarantees: it must not vote twice in a term, and it must
//! not elect a leader that lacks an entry it acknowledged. Before it rejoins, it therefore asks the other voters for
//! upper bounds on its lost term and its lost log, as in the recovery protocol of Viewstamped Replication.

use std::collections::BTreeSet;

use super::format::records::{LogId, Membership, StoredVote, Vote};
use super::format::rpc::Status;

/// The responses to one round of status requests.
pub(super) struct Poll {
    pub(super) own_id: u64,
    pub(super) responses: Vec<Status>,
}

impl Poll {
    /// Whether the responses show that the quorum has ever had a leader. Log entries of term 0 do not count, because
    /// the only one is the initial membership, which is written before any election.
    pub(super) fn shows_history(&self) -> bool {
        self.responses
            .iter()
            .any(|status| status.vote.elected || status.last.is_some_and(|last| last.term > 0))
    }

    /// Whether a new quorum may be bootstrapped: a majority of `voters` must be new and, unless `is_forced`, no
    /// controller may report lost state.
    pub(super) fn permits_bootstrap(&self, voters: &BTreeSet<u64>, is_forced: bool) -> bool {
        let new = self.responses.iter().filter(|status| !status.is_repairing).map(|status| status.id);
        let new = new.chain([self.own_id]).collect();
        let is_vetoed = !is_forced && self.responses.iter().any(|status| status.is_repairing);
        !self.shows_history() && !is_vetoed && 2 * voters.intersection(&new).count() > voters.len()
    }

    /// Whether a majority of `voters`, counting this member, has imported the snapshot that ends at `last`.
    pub(super) fn confirms_import(&self, last: LogId, voters: &BTreeSet<u64>) -> bool {
        let same = self.intact().filter(|status| status.last == Some(last)).map(|status| status.id);
        2 * voters.intersection(&same.chain([self.own_id]).collect()).count() > voters.len()
    }

    /// Whether the quorum has already elected a leader, or runs on a log other than the imported snapshot that
    /// ends at `last`. A voter that reports no membership is still confirming its own import, so its log is
    /// ignored.
    pub(super) fn has_passed_import(&self, last: LogId) -> bool {
        let has_other_log = |status: &Status| {
            !status.membership.voter_sets.is_empty()
                && status.last.is_some_and(|its| its.term > 0 && its != last)
        };
        self.responses.iter().any(|status| status.vote.elected) || self.intact().any(has_other_log)
    }

    /// Returns the initial vote for a member that discards its snapshot imported from Kafka, because the quorum has
    /// formed without it. Returns `None` until a running voter has responded. One response is enough: unlike a member
    /// that lost its files, this one has no forgotten votes or acknowledgements to account for.
    pub(super) fn late_import_vote(&self, import: LogId) -> Option<StoredVote> {
        let running = || self.intact().filter(|status| !status.membership.voter_sets.is_empty());
        let term = running().map(|status| status.vote.term).max()?;
        let floor = running().filter_map(|status| status.last).min()?.min(import);
        Some(StoredVote::rejoining(self.own_id, term, Some(floor)))
    }

    fn intact(&self) -> impl Iterator<Item = &Status> {
        self.responses
            .iter()
            .filter(|status| !status.is_repairing && (status.last.is_some() || status.vote.term > 0))
    }

    pub(super) fn intact_ids(&self) -> BTreeSet<u64> {
        self.intact().map(|status| status.id).collect()
    }

    /// The membership reported by the controller with the most up-to-date log. Controllers that use format version 1
    /// report no membership and are skipped.
    pub(super) fn membership(&self) -> Option<&Membership> {
        let reporting = self.intact().filter(|status| !status.membership.voter_sets.is_empty());
        reporting.max_by_key(|status| status.last).map(|status| &status.membership)
    }

    /// The vote with which a member that lost its state can rejoin; `None` until enough voters have responded.
    /// `old_requests_expired` means that every election in which it may have voted ended before this poll began.
    pub(super) fn rejoin_vote(
        &self,
        presumed_voters: &BTreeSet<u64>,
        old_requests_expired: bool,
    ) -> Option<StoredVote> {
        let sets = self.membership().map_or(std::slice::from_ref(presumed_voters), |known| &known.voter_sets);
        let intact = self.intact_ids();
        let term = self.intact().map(|status| status.vote.term).max()?;
        let leader = self
            .intact()
            .find(|status| status.vote == Vote { term, voted_for: Some(status.id), elected: true });
        // Check that every possible majority includes a voter that responded with intact state, so that the responses
        // reflect every past election and commit.
        let covers_past = sets.iter().all(|set| 2 * set.difference(&intact).count() <= set.len());
        // An election or commit in progress may depend on a vote or acknowledgement that this member has forgotten,
        // and only the candidate or leader would know about it. So require responses from all voters, or from the
        // leader once old requests have expired.
        let all_responded = sets.iter().flatten().all(|id| *id == self.own_id || intact.contains(id));
        let covers_present = all_responded || (leader.is_some() && old_requests_expired);
        // A leader on format version 1 cannot handle a follower that has lost entries, so bump the term to force
        // an election.
        let term = term + u64::from(leader.is_some_and(|leader| leader.version == 1));
        let floor = self.intact().filter_map(|status| status.last).max();
        let vote = StoredVote::rejoining(self.own_id, term, floor);
        (self.shows_history() && covers_past && covers_present).then_some(vote)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds the status responses that member 1 gets from the voters `ids`. All report voter 2 as the leader of term
    /// 7, and voters with lower ids have longer logs.
    fn poll(ids: &[u64]) -> Poll {
        let vote = Vote { term: 7, voted_for: Some(2), elected: true };
        let status = |&id| Status {
            id,
            version: 2,
            vote,
            last: Some(LogId { term: 7, index: 100 - id }),
            ..Status::default()
        };
        Poll { own_id: 1, responses: ids.iter().map(status).collect() }
    }

    #[test]
    fn rejoining_needs_a_voter_of_every_majority() {
        for (voters, responding, expired, may_rejoin) in [
            (1, &[2][..], true, false),
            (2, &[2], false, true),
            (3, &[2], true, false),
            (3, &[2, 2], true, false),
            (3, &[2, 3], false, true),
            (5, &[2, 3], true, false),
            (5, &[3, 4, 5], true, false),
            (5, &[2, 3, 4], false, false),
            (5, &[2, 3, 4], true, true),
        ] {
            let vote = poll(responding).rejoin_vote(&(1..=voters).collect(), expired);
            let expected = may_rejoin.then_some((7, Some(LogId { term: 7, index: 98 })));
            assert_eq!(
                vote.map(|stored| (stored.vote.term, stored.floor)),
                expected,
                "{responding:?} of {voters}"
            );
        }
    }

    #[test]
    fn only_a_new_majority_bootstraps() {
        let voters = (1..=3).collect();
        let mut new = poll(&[]);
        assert!(!new.permits_bootstrap(&voters, true));
        new.responses.push(Status { id: 3, ..Status::default() });
        assert!(new.permits_bootstrap(&voters, false));
        new.responses.push(Status { id: 2, is_repairing: true, ..Status::default() });
        assert!(!new.permits_bootstrap(&voters, false) && new.permits_bootstrap(&voters, true));
        new.responses.extend(poll(&[2]).responses);
        assert!(!new.permits_bootstrap(&voters, true));
    }
}
