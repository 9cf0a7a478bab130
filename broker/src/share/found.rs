//! The batches that a log read returns for a share group.

use bytes::Bytes;
use storage::AbortedTransaction;
use wire::batch::{Batch, BatchError, Batches};
use wire::ids::Offset;

/// The batches of one log read.
#[derive(Debug)]
pub(super) struct Found {
    bytes: Bytes,
    /// The deliverable batches: the first and last offset of each, and its range in `bytes`.
    batches: Vec<((Offset, Offset), std::ops::Range<usize>)>,
    /// The offset after the last batch.
    pub(super) end: Offset,
}

impl Found {
    /// Parses the bytes read from the log, skipping control batches and the batches of `aborted` transactions.
    pub(super) fn new(bytes: Bytes, aborted: &[AbortedTransaction]) -> Result<Self, BatchError> {
        let mut batches = Vec::new();
        let mut end = Offset(0);
        let mut at = 0;
        for batch in Batches::new(bytes.clone()) {
            let batch = batch?;
            let range = at..at + batch.bytes.len();
            (at, end) = (range.end, batch.header.next_offset());
            if !batch.header.attributes.is_control() && !is_aborted(&batch, aborted) {
                batches.push(((batch.header.base_offset, batch.header.last_offset()), range));
            }
        }
        Ok(Self { bytes, batches, end })
    }

    /// The first and last offset of each deliverable batch.
    pub(super) fn offsets(&self) -> Vec<(Offset, Offset)> {
        self.batches.iter().map(|(offsets, _)| *offsets).collect()
    }

    /// The batches that contain the offsets from `first` to `last`.
    pub(super) fn records(&self, first: Offset, last: Offset) -> Bytes {
        let mut batches = self.batches.iter().filter(|((from, to), _)| *to >= first && *from <= last);
        let begin = batches.next().map(|(_, range)| range.clone());
        let end = batches.next_back().map(|(_, range)| range.end);
        begin.map_or_else(Bytes::new, |begin| self.bytes.slice(begin.start..end.unwrap_or(begin.end)))
    }
}

fn is_aborted(batch: &Batch, aborted: &[AbortedTransaction]) -> bool {
    let header = &batch.header;
    let at = batch.header.base_offset;
    let covers = |transaction: &AbortedTransaction| {
        transaction.producer_id == header.producer_id
            && (transaction.first_offset..=transaction.last_offset).contains(&at)
    };
    header.attributes.is_transactional() && aborted.iter().any(covers)
}
