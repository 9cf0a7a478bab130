//! Compares the transactions that are open in partitions with those that the coordinators know.

use wire::ids::TopicPartition;

use crate::client::{Admin, Error, OpenTransaction, Transaction};
use crate::terminal::Failures;

pub(super) struct Survey {
    pub(super) known: Vec<Transaction>,
    /// Whether every coordinator has listed its transactions.
    is_complete: bool,
    /// Whether ACLs may have hidden transactions from this user.
    may_be_filtered: bool,
    /// The transactions that were open in a partition both before and after the coordinators were queried. Checking
    /// twice excludes transactions that began or ended in between, so one that is missing from a complete coordinator
    /// listing is hanging.
    pub(super) open: Vec<OpenTransaction>,
}

impl Survey {
    pub(super) async fn take(
        admin: &Admin,
        partitions: impl IntoIterator<Item = TopicPartition>,
        is_all: bool,
        failures: &mut Failures,
    ) -> Result<Self, Error> {
        let mut before = failures.keep("", admin.open_transactions(partitions).await);
        before.retain(|_, open| !open.is_empty());
        let listing = admin.all_transactions(is_all).await?;
        let after = failures.keep("", admin.open_transactions(before.keys().cloned()).await);

        let was_open = |now: &OpenTransaction| {
            let mut earlier = before.get(&now.partition).into_iter().flatten();
            earlier.any(|then| then.producer_id == now.producer_id && then.start_offset == now.start_offset)
        };
        let open = after.into_values().flatten().filter(was_open).collect();
        let is_complete = listing.gaps.is_empty();
        failures.extend(listing.gaps);
        let may_be_filtered = admin.may_hide_transactions().await;
        Ok(Self { known: listing.found, is_complete, may_be_filtered, open })
    }

    /// Explains why an open transaction that no coordinator lists (see [owner](Self::owner)) cannot be assumed to
    /// be hanging. Returns `None` if the listing is known to be complete.
    ///
    /// A transaction's age is not used as evidence that it is hanging, because the only timestamp in
    /// `DescribeProducers` is set by the producer and may be wrong.
    pub(super) fn doubt(&self) -> Option<&'static str> {
        if !self.is_complete {
            return Some("not every coordinator has responded");
        }
        self.may_be_filtered.then_some(
            "ACLs may hide its id. It is hanging if this user may describe every transactional id, or if it \
             stays open for longer than transaction.max.timeout.ms",
        )
    }

    /// Finds the unfinished coordinator-side transaction that matches a transaction open in a partition.
    pub(super) fn owner(&self, open: &OpenTransaction) -> Option<&Transaction> {
        self.known.iter().find(|known| {
            known.producer_id == open.producer_id
                && known.is_unfinished()
                && known.partitions.contains(&open.partition)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unfinished_transaction_with_the_partition_will_end_it() {
        let open = OpenTransaction {
            partition: TopicPartition::new("t", 0),
            producer_id: 7,
            producer_epoch: 0,
            coordinator_epoch: 0,
            start_offset: 3,
            last_time_ms: None,
        };
        let has_owner = |producer_id, state: &str, partition| {
            let partitions = vec![TopicPartition::new("t", partition)];
            let known =
                Transaction { producer_id, state: state.to_owned(), partitions, ..Transaction::default() };
            Survey { known: vec![known], is_complete: true, may_be_filtered: false, open: Vec::new() }
                .owner(&open)
                .is_some()
        };
        assert!(has_owner(7, "Ongoing", 0) && has_owner(7, "PrepareCommit", 0));
        assert!(
            !has_owner(8, "Ongoing", 0) && !has_owner(7, "CompleteCommit", 0) && !has_owner(7, "Ongoing", 1)
        );
    }
}
