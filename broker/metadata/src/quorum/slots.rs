//! A durable value that can be replaced and appended to on a full disk.
//!
//! Two files of equal size are filled with zeros on creation. A new value is written to the spare file and
//! takes effect once its checksum is valid, so a crash leaves either the old value or the new one. Later
//! writes overwrite allocated blocks, and so avoid `ENOSPC`.

use std::io;
use std::path::PathBuf;

use super::disk::{Disk, DiskFile};
use super::error::SlotError;
use super::format::pair::{HEADER_BYTES, MARK_AT, Mark, Pair, WITNESS_AT, header};

static ZEROS: [u8; 1 << 16] = [0; 1 << 16];

struct Slot {
    path: PathBuf,
    file: Box<dyn DiskFile>,
    capacity_bytes: u64,
}

/// A pair of files that take turns holding the current value.
pub(super) struct Slots {
    current: Slot,
    other: Slot,
    mark: Mark,
    /// The current value's length, excluding the bytes appended after it.
    value_bytes: u64,
}

impl Slots {
    /// Opens or creates an undamaged pair of files, each with room for `capacity_bytes`. The value is rewritten,
    /// because after a failed fsync it may exist only in the page cache.
    pub(super) fn open(disk: &dyn Disk, found: &Pair, capacity_bytes: u64) -> Result<Self, SlotError> {
        let mut slots = Self::allocate(disk, found, capacity_bytes)?;
        if let Some(value) = &found.value {
            slots.value_bytes = value.bytes.len() as u64;
            slots.current.write(HEADER_BYTES, &value.bytes)?;
            slots.current.write(0, &header(slots.generation(), &value.bytes))?;
            slots.current.sync()?;
        }
        slots.write_mark()?;
        slots.current.write(MARK_AT, &slots.mark.encode())?;
        slots.current.sync()?;
        Ok(slots)
    }

    /// Overwrites both files of a possibly damaged pair with `value`.
    pub(super) fn reset(
        disk: &dyn Disk,
        found: &Pair,
        capacity_bytes: u64,
        value: &[u8],
    ) -> Result<(), SlotError> {
        let mut slots = Self::allocate(disk, found, capacity_bytes)?;
        // Write the value to both files, followed by zeros that overwrite the first old log entry. Entry checksums
        // depend on the file's generation number, but a lost header can cause that number to be reused, and the old
        // entries would then look valid again.
        (0..2).try_for_each(|_| slots.replace_with_additions(value, &[0; 64], 0))
    }

    fn allocate(disk: &dyn Disk, found: &Pair, capacity_bytes: u64) -> Result<Self, SlotError> {
        let mark = found.durable();
        let open = |generation| Slot::open(disk, &found.kind.file(generation), capacity_bytes);
        Ok(Self { current: open(mark.generation)?, other: open(mark.generation + 1)?, mark, value_bytes: 0 })
    }

    /// The size of the largest value that can be written without more space.
    pub(super) fn room_bytes(&self) -> u64 {
        self.current.capacity_bytes.min(self.other.capacity_bytes)
    }

    pub(super) fn spare_bytes(&self) -> u64 {
        self.current.file.spare_bytes()
    }

    /// Preallocates both files to this capacity in case the disk fills later, if the disk can spare that.
    pub(super) fn reserve_ahead(&mut self, capacity_bytes: u64) -> Result<(), SlotError> {
        let growth_bytes = 2 * capacity_bytes.saturating_sub(self.room_bytes());
        if growth_bytes > 0 && growth_bytes > self.spare_bytes() {
            return self.current.on("extend", Err(io::ErrorKind::StorageFull.into()));
        }
        self.reserve(capacity_bytes)
    }

    /// Extends both files to this capacity.
    pub(super) fn reserve(&mut self, capacity_bytes: u64) -> Result<(), SlotError> {
        self.current.ensure(capacity_bytes)?;
        self.other.ensure(capacity_bytes)
    }

    /// A counter that increases with every replacement, even by an equal value.
    pub(super) fn generation(&self) -> u64 {
        self.mark.generation
    }

    /// Writes `bytes` at offset `at` past the end of the stored value. They are durable after
    /// [`sync`](Self::sync).
    pub(super) fn add(&mut self, at: u64, bytes: &[u8]) -> Result<(), SlotError> {
        // Reserve the space in both files of the pair. The next start rewrites the whole log into the other file, and
        // the disk may be full by then.
        self.reserve(self.value_bytes + at + bytes.len() as u64)?;
        debug_assert!(at >= self.mark.appended_bytes, "durable additions are never overwritten");
        self.current.write(HEADER_BYTES + self.value_bytes + at, bytes)
    }

    /// Syncs the first `appended_bytes` after the value, and records the synced length in the spare file.
    pub(super) fn sync(&mut self, appended_bytes: u64) -> Result<(), SlotError> {
        debug_assert!(appended_bytes >= self.mark.appended_bytes, "the mark never goes back in a generation");
        debug_assert!(
            self.value_bytes + appended_bytes <= self.current.capacity_bytes,
            "the mark is within the allocated space"
        );
        self.current.sync()?;
        self.mark.appended_bytes = appended_bytes;
        self.write_mark()
    }

    pub(super) fn write_mark(&self) -> Result<(), SlotError> {
        self.other.write(MARK_AT, &self.mark.encode())?;
        self.other.sync()
    }

    /// Stores a copy of another file pair's synced position, to detect the loss of that pair. The copy is only an
    /// extra check, so it is not synced.
    pub(super) fn witness(&self, pair: &Self) -> Result<(), SlotError> {
        self.other.write(WITNESS_AT, &pair.mark.encode())
    }

    /// Durably replaces the stored value, and discards the bytes that were appended after the old value.
    pub(super) fn replace(&mut self, value: &[u8]) -> Result<(), SlotError> {
        self.replace_with_additions(value, &[], 0)
    }

    /// Durably replaces the stored value and writes `additions` (log entries) after it, in one atomic step. The first
    /// `appended_bytes` of `additions` are recorded as synced; the rest is an end marker that the next append
    /// overwrites.
    pub(super) fn replace_with_additions(
        &mut self,
        value: &[u8],
        additions: &[u8],
        appended_bytes: u64,
    ) -> Result<(), SlotError> {
        let generation = self.generation() + 1;
        let length = value.len() as u64;
        self.other.ensure(length + additions.len() as u64)?;
        self.other.write(HEADER_BYTES, value)?;
        if !additions.is_empty() {
            // Sync `additions` before writing the header that makes this file the current one. The header's checksum
            // does not cover them, so a crash could otherwise leave a valid header with incomplete additions.
            self.other.write(HEADER_BYTES + length, additions)?;
            self.other.sync()?;
        }
        self.other.write(0, &header(generation, value))?;
        self.other.sync()?;
        std::mem::swap(&mut self.current, &mut self.other);
        self.mark = Mark { generation, appended_bytes };
        self.value_bytes = length;
        self.write_mark()
    }
}

impl Slot {
    fn open(disk: &dyn Disk, name: &str, capacity_bytes: u64) -> Result<Self, SlotError> {
        let path = disk.path(name);
        let opened = disk.open(name).and_then(|file| Ok((file.length()?, file)));
        match opened {
            Ok((length, file)) => {
                let mut slot = Self { path, file, capacity_bytes: length.saturating_sub(HEADER_BYTES) };
                slot.ensure(capacity_bytes)?;
                Ok(slot)
            }
            Err(source) => Err(SlotError::new("open", path, source)),
        }
    }

    fn on<T>(&self, operation: &'static str, result: io::Result<T>) -> Result<T, SlotError> {
        result.map_err(|source| SlotError::new(operation, self.path.clone(), source))
    }

    /// Extends the file; no other operation allocates space. It writes zeros, because extents from
    /// `fallocate` may need more space when they are first written.
    fn ensure(&mut self, capacity_bytes: u64) -> Result<(), SlotError> {
        if capacity_bytes <= self.capacity_bytes && self.capacity_bytes > 0 {
            return Ok(());
        }
        let wanted = HEADER_BYTES + capacity_bytes.next_multiple_of(HEADER_BYTES);
        let mut length = self.on("measure", self.file.length())?;
        while length < wanted {
            let zeros = usize::try_from(wanted - length).unwrap_or(usize::MAX).min(ZEROS.len());
            self.write(length, ZEROS.get(..zeros).unwrap_or(&ZEROS))?;
            length += zeros as u64;
        }
        self.on("sync", self.file.sync())?;
        self.capacity_bytes = length - HEADER_BYTES;
        Ok(())
    }

    fn write(&self, at: u64, bytes: &[u8]) -> Result<(), SlotError> {
        self.on("write", self.file.write_at(bytes, at))
    }

    fn sync(&self) -> Result<(), SlotError> {
        self.on("sync", self.file.sync())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::disk::Folder;
    use crate::quorum::inspect::Inspection;

    #[test]
    fn the_newest_whole_value_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let disk = Folder::created_in(directory.path());
        let read = || Inspection::read(&disk, None).unwrap().vote_files;
        let mut slots = Slots::open(&disk, &read(), 100).unwrap();
        assert!(read().value.is_none());
        for value in [b"one".as_slice(), b"two", b"three"] {
            slots.replace(value).unwrap();
            assert_eq!(read().value.unwrap().bytes, value);
        }
        // After a torn write, the previous value is read and no damage is reported.
        slots.other.write(0, &header(slots.generation() + 1, b"four")).unwrap();
        assert_eq!((read().value.unwrap().bytes, read().damage()), ("three".into(), None));
    }

    #[test]
    fn replacing_a_value_discards_its_additions() {
        let directory = tempfile::tempdir().unwrap();
        let disk = Folder::created_in(directory.path());
        let read = || Inspection::read(&disk, None).unwrap().log_files;
        let mut slots = Slots::open(&disk, &read(), 100).unwrap();
        slots.replace(b"base").unwrap();
        slots.add(0, b"abc").unwrap();
        slots.add(3, b"def").unwrap();
        slots.sync(6).unwrap();
        assert!(read().value.unwrap().rest.starts_with(b"abcdef\0"));
        slots.replace_with_additions(b"base", b"x", 1).unwrap();
        assert!(read().value.unwrap().rest.starts_with(b"x\0"));
    }
}
