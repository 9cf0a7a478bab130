//! A value on disk that can be replaced, and added to, without any free space.
//!
//! Two files of the same size are written full of zeros when they are made. A new value goes into the file that does
//! not hold the current one, and counts once its checksum is whole: a crash leaves the old value or the new one. All
//! later writes go over blocks that the filesystem has already given, so that a full disk cannot refuse them.

use std::io;

use crc_fast::CrcAlgorithm::Crc32Iscsi;

use super::disk::{Disk, DiskFile};

/// A header fills a page, so that it is never written together with the value's bytes.
const HEADER_BYTES: u64 = 4096;
const MAGIC: &[u8; 8] = b"plimsol1";
static ZEROS: [u8; 1 << 16] = [0; 1 << 16];

/// An operation on one of the files that failed.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} the quorum's file {name}: {source}")]
pub struct SlotError {
    operation: &'static str,
    name: String,
    source: io::Error,
}

impl From<SlotError> for io::Error {
    fn from(error: SlotError) -> Self {
        Self::new(error.source.kind(), error)
    }
}

struct Slot {
    name: String,
    file: Box<dyn DiskFile>,
    capacity_bytes: u64,
}

/// The two files.
pub(super) struct Slots {
    current: Slot,
    other: Slot,
    /// Counts the values; the higher one is current.
    generation: u64,
    /// The current value's length, without what was added to it.
    value_bytes: u64,
}

impl Slots {
    /// Opens or makes the files `name.0` and `name.1`, with room for `capacity_bytes` each, and reads the value. A
    /// value that was found is written anew: after a failed sync, what a file reads as may not be on the disk.
    pub(super) fn open(
        disk: &dyn Disk,
        name: &str,
        capacity_bytes: u64,
    ) -> Result<(Self, Option<Vec<u8>>), SlotError> {
        let current = Slot::open(disk, format!("{name}.0"), capacity_bytes)?;
        let other = Slot::open(disk, format!("{name}.1"), capacity_bytes)?;
        let (first, second) = (current.read_value()?, other.read_value()?);
        let mut slots = Self { current, other, generation: 0, value_bytes: 0 };
        let generation =
            |found: &Option<(u64, Vec<u8>)>| found.as_ref().map_or(0, |(generation, _)| *generation);
        if generation(&second) > generation(&first) {
            std::mem::swap(&mut slots.current, &mut slots.other);
        }
        let newest = if generation(&second) > generation(&first) { second } else { first };
        let Some((generation, value)) = newest else { return Ok((slots, None)) };
        (slots.generation, slots.value_bytes) = (generation, value.len() as u64);
        slots.current.write(HEADER_BYTES, &value)?;
        slots.current.write(0, &header(generation, &value))?;
        slots.sync()?;
        Ok((slots, Some(value)))
    }

    /// How many bytes fit, value and additions together.
    pub(super) fn capacity_bytes(&self) -> u64 {
        self.current.capacity_bytes
    }

    /// How long a value can be that takes the place of any other without more space.
    pub(super) fn room_bytes(&self) -> u64 {
        self.current.capacity_bytes.min(self.other.capacity_bytes)
    }

    /// Makes room for values of that length, while there may be space.
    pub(super) fn reserve(&mut self, capacity_bytes: u64) -> Result<(), SlotError> {
        self.current.ensure(capacity_bytes)?;
        self.other.ensure(capacity_bytes)
    }

    /// Names the current value: another one, even of the same bytes, has another.
    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    /// Everything behind the value: what was added, and whatever the file held before.
    pub(super) fn read_additions(&self) -> Result<Vec<u8>, SlotError> {
        let length = self.current.capacity_bytes.saturating_sub(self.value_bytes);
        self.current.read(HEADER_BYTES + self.value_bytes, length)
    }

    /// Writes behind the value, `at` bytes after its end. It is on disk after [`sync`](Self::sync).
    pub(super) fn add(&mut self, at: u64, bytes: &[u8]) -> Result<(), SlotError> {
        self.current.ensure(self.value_bytes + at + bytes.len() as u64)?;
        self.current.write(HEADER_BYTES + self.value_bytes + at, bytes)
    }

    /// Waits until all that was added is on disk.
    pub(super) fn sync(&self) -> Result<(), SlotError> {
        self.current.sync()
    }

    /// Puts another value in the place of the current one and of all that was added to it. `additions` are the first
    /// bytes added to the new one; they are on disk with it.
    pub(super) fn replace(&mut self, value: &[u8], additions: &[u8]) -> Result<(), SlotError> {
        let length = value.len() as u64;
        self.other.ensure(length + additions.len() as u64)?;
        self.other.write(HEADER_BYTES, value)?;
        if !additions.is_empty() {
            // The header's checksum does not cover them: it must not reach the disk before they have.
            self.other.write(HEADER_BYTES + length, additions)?;
            self.other.sync()?;
        }
        self.other.write(0, &header(self.generation + 1, value))?;
        self.other.sync()?;
        std::mem::swap(&mut self.current, &mut self.other);
        self.generation += 1;
        self.value_bytes = length;
        Ok(())
    }
}

fn header(generation: u64, value: &[u8]) -> Vec<u8> {
    let mut header = MAGIC.to_vec();
    header.extend(generation.to_le_bytes());
    header.extend((value.len() as u64).to_le_bytes());
    let mut digest = crc_fast::Digest::new(Crc32Iscsi);
    digest.update(&header);
    digest.update(value);
    header.extend(digest.finalize().to_le_bytes());
    header
}

impl Slot {
    fn open(disk: &dyn Disk, name: String, capacity_bytes: u64) -> Result<Self, SlotError> {
        let opened = disk.open(&name).and_then(|file| Ok((file.length()?, file)));
        match opened {
            Ok((length, file)) => {
                let mut slot = Self { name, file, capacity_bytes: length.saturating_sub(HEADER_BYTES) };
                slot.ensure(capacity_bytes)?;
                Ok(slot)
            }
            Err(source) => Err(SlotError { operation: "open", name, source }),
        }
    }

    fn on<T>(&self, operation: &'static str, result: io::Result<T>) -> Result<T, SlotError> {
        result.map_err(|source| SlotError { operation, name: self.name.clone(), source })
    }

    /// Makes room for a longer value: only this asks the filesystem for space. Zeros are written, as blocks that were
    /// only promised (fallocate) may need more space once they are used.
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

    fn read(&self, at: u64, length: u64) -> Result<Vec<u8>, SlotError> {
        let mut bytes = vec![0; usize::try_from(length).unwrap_or_default()];
        self.on("read", self.file.read_at(&mut bytes, at))?;
        Ok(bytes)
    }

    fn write(&self, at: u64, bytes: &[u8]) -> Result<(), SlotError> {
        self.on("write", self.file.write_at(bytes, at))
    }

    fn sync(&self) -> Result<(), SlotError> {
        self.on("sync", self.file.sync())
    }

    /// The value with its generation, if the file holds a whole one.
    fn read_value(&self) -> Result<Option<(u64, Vec<u8>)>, SlotError> {
        let found = self.read(0, HEADER_BYTES)?;
        let field = |at: usize| Some(u64::from_le_bytes(found.get(at..at + 8)?.try_into().ok()?));
        let (Some(generation), Some(length)) = (field(8), field(16)) else { return Ok(None) };
        if !found.starts_with(MAGIC) || length > self.capacity_bytes {
            return Ok(None);
        }
        let value = self.read(HEADER_BYTES, length)?;
        Ok(found.starts_with(&header(generation, &value)).then_some((generation, value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::disk::Folder;

    #[test]
    fn the_newest_whole_value_is_read() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Slots::open(&Folder::new(folder.path()), "vote", 100).unwrap();
        let (mut slots, none) = open();
        assert_eq!(none, None);
        for value in [b"one".as_slice(), b"two", b"three"] {
            slots.replace(value, b"").unwrap();
            assert_eq!(open().1.as_deref(), Some(value));
        }
        // A write that was cut off leaves the value before it.
        slots.other.write(0, &header(slots.generation + 1, b"four")).unwrap();
        assert_eq!(open().1.as_deref(), Some(b"three".as_slice()));
    }

    #[test]
    fn additions_go_with_their_value() {
        let folder = tempfile::tempdir().unwrap();
        let (mut slots, _) = Slots::open(&Folder::new(folder.path()), "log", 100).unwrap();
        slots.replace(b"base", b"").unwrap();
        slots.add(0, b"abc").unwrap();
        slots.add(3, b"def").unwrap();
        slots.sync().unwrap();
        let (mut slots, _) = Slots::open(&Folder::new(folder.path()), "log", 100).unwrap();
        assert!(slots.read_additions().unwrap().starts_with(b"abcdef\0"));
        slots.replace(b"base", b"x").unwrap();
        assert!(slots.read_additions().unwrap().starts_with(b"x\0"));
    }
}
