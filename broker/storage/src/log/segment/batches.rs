//! Iterates over the batches of a segment file and verifies each one. Iteration continues past damaged or
//! unreadable bytes, so that the intact batches after them stay readable.
//!
//! The CRC does not cover a batch's base offset, length and leader epoch. A wrong length fails the CRC, and
//! the other two are checked against the neighbouring batches.

use std::ops::Range;

use bytes::Bytes;
use wire::batch::{Batch, BatchError, BatchHeader, HEADER_BYTES};
use wire::ids::{LeaderEpoch, Offset};

use super::read_buffer::ReadBuffer;
use crate::FileError;
use crate::log::epochs::Epochs;
use crate::log::io::{DiskFile, Unreadable};

pub(crate) const MAGIC_AT: usize = 16;
pub(crate) const MAGIC: u8 = 2;
/// A batch above this size is loaded into memory only after a streaming CRC check, because its length field may be
/// corrupt.
const UNCHECKED_BYTES_MAX: usize = 16 << 20;
const SEARCH_BYTES: usize = 64 << 10;
/// The beginning of the text of [`Fault::Unreadable`], by which `plimsoll.damage` records that cause.
pub(crate) const UNREADABLE: &str = "the disk cannot read them: ";

/// The reason why a part of a segment is unusable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("base offset {0} does not fit the neighbouring batches")]
    Offset(Offset),
    #[error("leader epoch {0} does not fit the neighbouring batches")]
    Epoch(LeaderEpoch),
    /// The disk does not return some of the bytes. They may be intact, and readable again later.
    #[error("{UNREADABLE}{0}")]
    Unreadable(Unreadable),
    /// The file ends before the segment's last offset. In a compacted log, this does not necessarily mean data loss.
    #[error("a segment file is missing or truncated")]
    Missing,
}

/// A damaged part of a segment file: the unreadable bytes between two intact batches, and the offsets that they
/// should hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hole {
    pub(crate) bytes: Range<u64>,
    pub(crate) offsets: Range<Offset>,
    pub(crate) fault: Fault,
}

#[derive(Debug)]
pub(crate) enum Entry {
    /// An intact batch and its position.
    Batch(u64, Batch),
    Hole(Hole),
}

/// The expected offset range, file size and leader epochs of a segment, against which its batches are validated.
#[derive(Clone, Debug)]
pub(crate) struct Bounds {
    pub(crate) offsets: Range<Offset>,
    pub(crate) size_bytes: u64,
    /// The log's leader epochs, or an empty list if they are not known yet.
    pub(crate) epochs: Epochs,
    /// An offset at which a batch is known to end.
    pub(crate) boundary: Option<Offset>,
}

impl Bounds {
    /// Creates the bounds of a segment. Without `end`, they allow every offset that the indexes can represent.
    pub(crate) fn new(base: Offset, end: Option<Offset>, size_bytes: u64) -> Self {
        let end = end.unwrap_or(base.plus(i64::from(i32::MAX) + 1));
        Self { offsets: base..end, size_bytes, epochs: Epochs::default(), boundary: None }
    }
}

/// An iterator over a segment's intact batches and damaged ranges, in file order.
#[derive(Debug)]
pub(crate) struct BatchIter<'a> {
    window: ReadBuffer<'a>,
    bounds: &'a Bounds,
    position: u64,
    next_offset: Offset,
    last_epoch: Option<LeaderEpoch>,
}

impl<'a> BatchIter<'a> {
    pub(crate) fn new(file: &'a DiskFile, bounds: &'a Bounds) -> Self {
        let window = ReadBuffer::new(file, bounds.size_bytes);
        Self { window, bounds, position: 0, next_offset: bounds.offsets.start, last_epoch: None }
    }

    /// Continues at `position`, where a batch with this base offset is expected.
    pub(crate) fn jump(&mut self, position: u64, base_offset: Offset) {
        (self.position, self.next_offset, self.last_epoch) = (position, base_offset, None);
    }

    /// The unverified header at `position`.
    pub(crate) fn header_at(&mut self, position: u64) -> Result<Result<BatchHeader, BatchError>, FileError> {
        Ok(BatchHeader::parse(&self.window.get(position, HEADER_BYTES)?))
    }

    /// Skips to the batch that holds `offset`, reading only batch headers. Returns false if it meets an offset gap or
    /// an invalid header first.
    pub(crate) fn skip_to(&mut self, offset: Offset) -> Result<bool, FileError> {
        while let Ok(header) = self.header_at(self.position)?
            && header.base_offset == self.next_offset
        {
            if header.last_offset() >= offset {
                return Ok(true);
            }
            self.pass(&header);
        }
        Ok(false)
    }

    fn pass(&mut self, header: &BatchHeader) {
        self.position += header.size_bytes() as u64;
        (self.next_offset, self.last_epoch) = (header.next_offset(), Some(header.leader_epoch));
    }

    /// Takes the next batch if it is intact.
    pub(crate) fn take_intact(&mut self) -> Result<Result<(u64, Batch), Fault>, FileError> {
        let position = self.position;
        let batch = match self.load(position)? {
            Ok(batch) => batch,
            Err(error) => return Ok(Err(error.into())),
        };
        if let Some(fault) = self.misplacement(&batch.header)? {
            return Ok(Err(fault));
        }
        self.pass(&batch.header);
        Ok(Ok((position, batch)))
    }

    fn load(&mut self, position: u64) -> Result<Result<Batch, BatchError>, FileError> {
        let header = match self.header_at(position)? {
            Ok(header) => header,
            Err(error) => return Ok(Err(error)),
        };
        let needed_bytes = header.size_bytes();
        let present_bytes = (self.bounds.size_bytes - position) as usize;
        if needed_bytes > present_bytes {
            return Ok(Err(BatchError::Incomplete { needed_bytes, present_bytes }));
        }
        if needed_bytes > UNCHECKED_BYTES_MAX {
            let computed = self.window.crc(&header, position..position + needed_bytes as u64)?;
            if computed != header.crc {
                return Ok(Err(BatchError::Crc { stored: header.crc, computed }));
            }
        }
        let mut bytes: Bytes = self.window.get(position, needed_bytes)?;
        Ok(Batch::split_from(&mut bytes).and_then(|batch| batch.verify_crc().map(|()| batch)))
    }

    fn is_within(&self, header: &BatchHeader) -> bool {
        header.base_offset >= self.next_offset
            && header.last_offset_delta >= 0
            && header.next_offset() <= self.bounds.offsets.end
    }

    /// Validates the base offset and leader epoch of the batch at the current position, since the CRC does not cover
    /// them.
    fn misplacement(&mut self, header: &BatchHeader) -> Result<Option<Fault>, FileError> {
        if !self.is_within(header) {
            return Ok(Some(Fault::Offset(header.base_offset)));
        }
        let epoch = header.leader_epoch;
        let follows_gap = header.base_offset > self.next_offset;
        let has_odd_epoch = self.last_epoch != Some(epoch)
            && self.bounds.epochs.epoch_at(header.base_offset).is_some_and(|expected| expected != epoch);
        if !follows_gap && !has_odd_epoch {
            return Ok(None);
        }
        let next = self.header_at(self.position + header.size_bytes() as u64)?.ok();
        let end_without_gap = self.next_offset.plus(i64::from(header.last_offset_delta) + 1);
        let is_shifted = match next {
            Some(next) => (end_without_gap..header.next_offset()).contains(&next.base_offset),
            None => follows_gap && self.bounds.boundary == Some(end_without_gap),
        };
        if is_shifted {
            return Ok(Some(Fault::Offset(header.base_offset)));
        }
        let is_isolated = next.is_none_or(|next| next.leader_epoch != epoch);
        Ok((has_odd_epoch && is_isolated).then_some(Fault::Epoch(epoch)))
    }

    /// The position and base offset of the first intact batch after the damage at the current position.
    fn resynchronize(&mut self) -> Result<Option<(u64, Offset)>, FileError> {
        let damaged = self.header_at(self.position)?.ok().filter(|header| self.is_within(header));
        let mut from = self.position + 1;
        loop {
            let chunk = self.window.get(from, SEARCH_BYTES + HEADER_BYTES - 1)?;
            if chunk.len() < HEADER_BYTES {
                let Some((unreadable, _)) = self.window.next_unreadable(from) else { return Ok(None) };
                from = unreadable.end;
                continue;
            }
            for (position, bytes) in (from..).zip(chunk.windows(HEADER_BYTES)) {
                if bytes.get(MAGIC_AT) == Some(&MAGIC)
                    && let Ok(header) = BatchHeader::parse(bytes)
                    && header.base_offset > self.next_offset
                    && self.is_within(&header)
                    && self.load(position)?.is_ok()
                    && !self.is_payload_of(damaged, position)?
                {
                    return Ok(Some((position, header.base_offset)));
                }
            }
            from += (chunk.len() - HEADER_BYTES + 1) as u64;
        }
    }

    /// Whether the apparent batch at `position` is really part of a record value in the `damaged` batch. This is
    /// assumed if `position` lies within the damaged batch's declared length, unless the bytes before `position`
    /// match its CRC. A match shows that only the length field is corrupt, and that the damaged batch really ends
    /// there.
    fn is_payload_of(&mut self, damaged: Option<BatchHeader>, position: u64) -> Result<bool, FileError> {
        match damaged {
            Some(header) if position < self.position + header.size_bytes() as u64 => {
                Ok(self.window.crc(&header, self.position..position)? != header.crc)
            }
            _ => Ok(false),
        }
    }

    fn step(&mut self) -> Result<Option<Entry>, FileError> {
        let end = (self.bounds.size_bytes, self.bounds.offsets.end);
        let (fault, (position, offset)) = if self.position < end.0 {
            match self.take_intact()? {
                Ok((position, batch)) => return Ok(Some(Entry::Batch(position, batch))),
                Err(fault) => (fault, self.resynchronize()?.unwrap_or(end)),
            }
        } else if self.next_offset < end.1 {
            (Fault::Missing, end)
        } else {
            return Ok(None);
        };
        let fault = match self.window.next_unreadable(self.position) {
            Some((bytes, unreadable)) if bytes.start < position => Fault::Unreadable(*unreadable),
            _ => fault,
        };
        let hole = Hole { bytes: self.position..position, offsets: self.next_offset..offset, fault };
        self.jump(position, offset);
        Ok(Some(Entry::Hole(hole)))
    }
}

impl Iterator for BatchIter<'_> {
    type Item = Result<Entry, FileError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.step().transpose()
    }
}

pub(crate) fn overlap(a: &Range<Offset>, b: &Range<Offset>) -> bool {
    a.start.max(b.start) < a.end.min(b.end)
}
