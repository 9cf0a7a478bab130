//! Decodes one file of a partition directory.

use std::io::{Error, ErrorKind};
use std::ops::Range;
use std::path::Path;

use wire::batch::Batch;
use wire::ids::{Offset, ProducerId};

use super::decode_index;
use crate::FileError;
use crate::log::io::DiskFile;
use crate::log::names::Kind;
use crate::log::segment::batches::{BatchIter, Bounds, Entry};
use crate::log::segment::index::{Entry as _, OffsetEntry, TimeEntry};
use crate::log::segment::transaction_index::{self, AbortedTransaction};
use crate::log::state::producers::{Producer, Producers};

/// One entry of a file.
#[derive(Debug)]
pub enum DumpEntry {
    /// An intact batch of a `.log` file, with its position.
    Batch(u64, Batch),
    /// An offset and its position, from `.index`.
    Offset(Offset, u32),
    /// A timestamp and its offset, from `.timeindex`.
    Time(i64, Offset),
    /// An entry of `.txnindex`.
    Aborted(AbortedTransaction),
    /// An entry of `.snapshot`.
    Producer(ProducerId, Producer),
    /// Unreadable bytes, and the reason.
    Damaged(Range<u64>, String),
}

/// Passes every entry of a segment, index or producer snapshot to `visit`, continuing past damage.
///
/// # Errors
/// When the file cannot be read or is of no known kind, or `visit` fails.
pub fn dump<E: From<FileError>>(
    path: &Path,
    mut visit: impl FnMut(DumpEntry) -> Result<(), E>,
) -> Result<(), E> {
    let (base_offset, kind) = identify(path)?;
    let file = DiskFile::open_read_only(path.to_owned())?;
    let size_bytes = file.size_bytes()?;
    if kind != Kind::Log {
        return decode(kind, base_offset, &file.read_at(0, size_bytes as usize)?)
            .into_iter()
            .try_for_each(visit);
    }
    for entry in BatchIter::new(&file, &Bounds::new(base_offset, Some(Offset(i64::MAX)), size_bytes)) {
        match entry? {
            Entry::Batch(position, batch) => visit(DumpEntry::Batch(position, batch))?,
            Entry::Hole(hole) if hole.bytes.is_empty() => {}
            Entry::Hole(hole) => visit(DumpEntry::Damaged(hole.bytes, hole.fault.to_string()))?,
        }
    }
    Ok(())
}

/// Derives a file's base offset and kind from its name. Also accepts renamed copies, such as `copy.log` and
/// `00000000000000000042.log.deleted`.
fn identify(path: &Path) -> Result<(Offset, Kind), FileError> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let mut parts = name.split('.');
    let base_offset: u64 =
        parts.next().filter(|it| it.len() == 20).and_then(|it| it.parse().ok()).unwrap_or(0);
    parts.find_map(|suffix| Kind::parse(&format!("{base_offset:020}.{suffix}"))).ok_or_else(|| {
        let reason = "expected a .log, .index, .timeindex, .txnindex or .snapshot file";
        FileError::of("decode", path)(Error::new(ErrorKind::InvalidInput, reason))
    })
}

fn decode(kind: Kind, base_offset: Offset, content: &[u8]) -> Vec<DumpEntry> {
    let absolute = |relative: u32| base_offset.plus(relative.into());
    let damaged =
        |from: usize, reason: &str| DumpEntry::Damaged(from as u64..content.len() as u64, reason.into());
    let (mut entries, entry_bytes): (Vec<_>, _) = match kind {
        Kind::OffsetIndex => {
            let entry = |it: OffsetEntry| DumpEntry::Offset(absolute(it.relative_offset), it.position);
            (decode_index(content).into_iter().map(entry).collect(), OffsetEntry::SIZE_BYTES)
        }
        Kind::TimeIndex => {
            let entry = |it: TimeEntry| DumpEntry::Time(it.timestamp_ms, absolute(it.relative_offset));
            (decode_index(content).into_iter().map(entry).collect(), TimeEntry::SIZE_BYTES)
        }
        Kind::TransactionIndex => {
            let entries = transaction_index::decode(content).into_iter().map(DumpEntry::Aborted);
            (entries.collect(), transaction_index::ENTRY_BYTES)
        }
        Kind::Snapshot | Kind::Log => {
            let Some(producers) = Producers::decode(content) else {
                return vec![damaged(0, "wrong version or CRC")];
            };
            let mut producers: Vec<_> = producers.iter().collect();
            producers.sort_by_key(|(id, _)| *id);
            return producers.into_iter().map(|(id, it)| DumpEntry::Producer(id, it.clone())).collect();
        }
    };

    let rest = content.len() % entry_bytes;
    entries.extend((rest > 0).then(|| damaged(content.len() - rest, "the file ends inside an entry")));
    entries
}
