//! Reads for `read_committed`. They end before a transaction whose marker may be in a damaged range.

use wire::ids::Offset;

use super::{PartitionError, PartitionLog, Records, StoredRecords};
use crate::log::{AbortedTransaction, ReadError};

impl PartitionLog {
    /// Like [`find`](Self::find), but for `read_committed`: it also returns the aborted transactions that overlap the
    /// records.
    ///
    /// # Errors
    /// As [`read`](Self::read), and when a transaction that is open at `from` may have ended in a damaged range.
    pub async fn find_decided(
        &self,
        from: Offset,
        max_bytes: usize,
        mut upto: Offset,
        at_least_one: bool,
    ) -> Result<(StoredRecords, Vec<AbortedTransaction>), PartitionError> {
        loop {
            let version = self.place().reader().version(from);
            let records = self.find(from, max_bytes, upto, at_least_one).await?;
            if let Some(aborted) = self.decide((&records, version), from, &mut upto).await? {
                return Ok((records, aborted));
            }
        }
    }

    /// Like `find_decided`, but reads the batches into memory, and returns at least one.
    ///
    /// # Errors
    /// As [`find_decided`](Self::find_decided).
    pub async fn read_decided(
        &self,
        from: Offset,
        max_bytes: usize,
        mut upto: Offset,
    ) -> Result<(Records, Vec<AbortedTransaction>), PartitionError> {
        loop {
            let version = self.place().reader().version(from);
            let records = self.read(from, max_bytes, upto, true).await?;
            let stored = StoredRecords::Read(vec![records.0.clone()]);
            if let Some(aborted) = self.decide((&stored, version), from, &mut upto).await? {
                return Ok((records, aborted));
            }
        }
    }

    /// Returns the aborted transactions among `records`, which are from `version` of the log. Returns `None` if the
    /// caller must read again: the log has changed, or damage hides a transaction's outcome and `upto` was lowered.
    async fn decide(
        &self,
        (records, version): (&StoredRecords, (u64, Offset)),
        from: Offset,
        upto: &mut Offset,
    ) -> Result<Option<Vec<AbortedTransaction>>, PartitionError> {
        if records.transactional_end(*upto).is_none() {
            return Ok(Some(Vec::new()));
        }
        let aborted = self.aborted_among(records, from, *upto).await;
        // Compaction and retention forget an aborted transaction together with its records.
        if self.place().reader().version(from) != version {
            return Ok(None);
        }
        match aborted {
            // A transaction's outcome is unknown because its marker may be damaged. Have the caller read again,
            // stopping before that transaction, provided that this yields a record. If compaction has removed all the
            // earlier records, return the error instead, or the consumer would get empty responses forever.
            Err(PartitionError::Read(ReadError::Damaged(damage)))
                if (from.plus(1)..*upto).contains(&damage.offsets.start)
                    && !self.read(from, 1, damage.offsets.start, true).await?.0.is_empty() =>
            {
                *upto = damage.offsets.start;
                Ok(None)
            }
            aborted => aborted.map(Some),
        }
    }
}
