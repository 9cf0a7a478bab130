//! Checks that a controller's log continues the one that this broker has applied.
//!
//! Offsets and epochs repeat when the metadata is restored from a copy or a new quorum is forced. So on each
//! new connection, the broker fetches a batch that it has already applied, and compares the header, which
//! includes the checksum.

use bytes::Bytes;
use wire::batch::{BatchHeader, Batches};
use wire::ids::Offset;

use crate::lifecycle::replay::Position;

/// A committed batch, and the position from which a fetch returns it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Anchor {
    pub(super) from: Position,
    header: BatchHeader,
}

impl Anchor {
    /// The last committed batch among `records`, which were fetched from `from`.
    pub(super) fn last_in(records: Bytes, mut from: Position, committed: Offset) -> Option<Self> {
        let headers = Batches::new(records).map_while(Result::ok).map(|batch| batch.header);
        let anchors = headers.take_while(|header| header.next_offset() <= committed).map(|header| {
            let next = Position { offset: header.next_offset(), epoch: header.leader_epoch };
            Self { from: std::mem::replace(&mut from, next), header }
        });
        anchors.last()
    }

    pub(super) fn is_first_of(&self, records: &[u8]) -> bool {
        BatchHeader::parse(records).is_ok_and(|header| header == self.header)
    }
}

#[cfg(test)]
mod tests {
    use wire::batch::BatchBuilder;
    use wire::ids::LeaderEpoch;

    use super::*;

    fn batch(offset: i64, value: &[u8]) -> Bytes {
        let mut batch = BatchBuilder::new(Offset(offset)).leader_epoch(LeaderEpoch(1));
        batch.append(0, None, Some(value));
        batch.build()
    }

    #[test]
    fn another_batch_at_the_same_offset_and_epoch_is_another_history() {
        let records = [batch(0, b"a"), batch(1, b"b"), batch(2, b"uncommitted")].concat();
        let anchor = Anchor::last_in(records.into(), Position::default(), Offset(2)).unwrap();
        assert_eq!(anchor.from, Position { offset: Offset(1), epoch: LeaderEpoch(1) });
        assert!(anchor.is_first_of(&batch(1, b"b")));
        assert!(!anchor.is_first_of(&batch(1, b"c")) && !anchor.is_first_of(&[]));
    }
}
