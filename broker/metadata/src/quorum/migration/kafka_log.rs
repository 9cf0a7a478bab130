//! Reads the metadata log of an Apache Kafka node: its newest snapshot (KIP-630), and the segments after it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufReader, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use wire::batch::{Batch, BatchError, BatchHeader, Batches, ControlType, HEADER_BYTES};
use wire::ids::{BrokerId, LeaderEpoch, Offset};
use wire::records::metadata::{MetadataRecord, VotersRecord};

use super::kafka_state::{self, QuorumState};
use super::saved::Replayed;
use super::{MigrationError, list};
use crate::image::ImageBuilder;
use crate::quorum::format::records::LogId;
use crate::quorum::initial_voters::voters_of;
use crate::quorum::{SnapshotId, Voter};

/// The largest batch to read, well above Kafka's limit of 8 MiB for a metadata batch.
const BATCH_BYTES_MAX: usize = 64 << 20;

pub(super) fn snapshot_name(id: SnapshotId) -> String {
    format!("{:020}-{:010}.checkpoint", id.end.0, id.epoch.0)
}

#[derive(Default)]
struct Listing {
    snapshots: BTreeMap<SnapshotId, PathBuf>,
    segments: BTreeMap<Offset, PathBuf>,
    /// Indexes, producer snapshots, and files that were being written or deleted.
    derived: Vec<PathBuf>,
}

impl Listing {
    fn read(directory: &Path) -> Result<Self, MigrationError> {
        let mut listing = Self::default();
        for entry in fs::read_dir(directory).map_err(MigrationError::io("list", directory))? {
            let path = entry.map_err(MigrationError::io("list", directory))?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let Some((Ok(offset), suffix)) = name.split_at_checked(20).map(|(at, rest)| (at.parse(), rest))
            else {
                continue;
            };
            let epoch =
                suffix.strip_prefix('-').and_then(|rest| rest.strip_suffix(".checkpoint")?.parse().ok());
            if let Some(epoch) = epoch {
                listing.snapshots.insert(SnapshotId { end: Offset(offset), epoch: LeaderEpoch(epoch) }, path);
            } else if suffix == ".log" {
                listing.segments.insert(Offset(offset), path);
            } else if [".index", ".timeindex", ".snapshot", ".deleted", ".part"]
                .iter()
                .any(|end| suffix.ends_with(end))
            {
                listing.derived.push(path);
            }
        }
        Ok(listing)
    }

    /// The base offset of the first segment that is not entirely covered by the newest snapshot.
    fn first_needed(&self) -> Offset {
        let end = self.snapshots.keys().next_back().map_or(Offset(0), |id| id.end);
        self.segments.range(..=end).next_back().map_or(Offset(0), |(base, _)| *base)
    }
}

/// Lists the files that Kafka does not need in order to start: indexes, temporary files, and the snapshots and
/// segments that the newest snapshot supersedes. The caller must delete them in the returned order, so that an
/// interruption leaves no gap in the remaining log.
///
/// # Errors
/// When the directory cannot be listed.
pub fn superseded_files(directory: &Path) -> Result<Vec<PathBuf>, MigrationError> {
    let mut listing = Listing::read(directory)?;
    listing.segments.split_off(&listing.first_needed());
    listing.snapshots.pop_last();
    let old = listing.snapshots.into_values().chain(listing.segments.into_values());
    Ok(listing.derived.into_iter().chain(old).collect())
}

pub(super) fn read(
    directory: &Path,
    static_voters: &BTreeMap<BrokerId, Voter>,
) -> Result<Replayed, MigrationError> {
    let listing = Listing::read(directory)?;
    let state = QuorumState::read(directory)?;

    let mut replay = Replay::default();
    if let Some((id, path)) = listing.snapshots.last_key_value() {
        replay.snapshot(*id, path)?;
    }
    let mut segments = listing.segments.range(listing.first_needed()..).peekable();
    while let Some((base, path)) = segments.next() {
        if *base > replay.end.end {
            let reason = format!("lacks the records from offset {} to {}", replay.end.end, base.plus(-1));
            return Err(MigrationError::unusable(directory, reason));
        }
        replay.segment(path, segments.peek().is_none())?;
    }

    let listed = state.voters();
    let configured = static_voters.keys().copied().collect::<BTreeSet<_>>();
    if replay.voters.is_empty() && !listed.is_empty() && !configured.is_empty() && listed != configured {
        let reason = format!(
            "lists the voters {}, but controller.quorum.voters has {}",
            list(&listed),
            list(&configured)
        );
        return Err(MigrationError::unusable(&directory.join(kafka_state::FILE), reason));
    }

    let SnapshotId { end, epoch } = replay.end;
    Ok(Replayed {
        position: LogId { term: epoch.0.unsigned_abs().into(), index: end.0.unsigned_abs() },
        quorum_epoch: state.leader_epoch,
        end: replay.end,
        voters: if replay.voters.is_empty() { static_voters.clone() } else { replay.voters },
        image: replay.builder.image().clone(),
    })
}

#[derive(Default)]
struct Replay {
    builder: ImageBuilder,
    end: SnapshotId,
    /// The voter set from the log's control records. Empty in a static quorum.
    voters: BTreeMap<BrokerId, Voter>,
    /// Whether the log segments predate a snapshot fetched from the leader. Kafka discards such segments.
    is_log_stale: bool,
}

impl Replay {
    fn snapshot(&mut self, id: SnapshotId, path: &Path) -> Result<(), MigrationError> {
        let damaged = |reason: String| MigrationError::unusable(path, format!("is damaged: {reason}"));
        let mut last = None;
        for batch in Batches::new(fs::read(path).map_err(MigrationError::io("read", path))?.into()) {
            let batch = batch.and_then(|batch| batch.verify_crc().map(|()| batch));
            let batch = batch.map_err(|error| damaged(error.to_string()))?;
            // Skip the metadata records of the bootstrap snapshot (offset 0): they take effect only when a leader
            // appends them to the log.
            if id.end > Offset(0) || batch.header.attributes.is_control() {
                self.apply(&batch, path)?;
            }
            last = Some(batch);
        }
        if !last.is_some_and(|batch| is_footer(&batch)) {
            return Err(damaged("it has no footer".to_owned()));
        }
        self.end = id;
        Ok(())
    }

    fn segment(&mut self, path: &Path, is_last: bool) -> Result<(), MigrationError> {
        let unreadable = |error| MigrationError::io("read", path)(error);
        let file = File::open(path).map_err(unreadable)?;
        let size_bytes = file.metadata().map_err(unreadable)?.len();
        let mut position = 0;
        let mut reader = BufReader::new(&file);
        while position < size_bytes {
            let Some(batch) = next_batch(&mut reader).map_err(unreadable)? else {
                if is_last && is_torn_tail(&file, position, size_bytes).map_err(unreadable)? {
                    return Ok(());
                }
                return Err(MigrationError::unusable(path, format!("is damaged at byte {position}")));
            };
            self.append(&batch, path)?;
            position += batch.bytes.len() as u64;
        }
        Ok(())
    }

    fn append(&mut self, batch: &Batch, path: &Path) -> Result<(), MigrationError> {
        let header = &batch.header;
        if header.next_offset() == self.end.end && header.leader_epoch < self.end.epoch {
            self.is_log_stale = true;
        }
        if header.next_offset() <= self.end.end || self.is_log_stale {
            return Ok(());
        }
        if header.base_offset != self.end.end || header.leader_epoch < self.end.epoch {
            let reason = format!(
                "is damaged: offset {} of epoch {} follows offset {} of epoch {}",
                header.base_offset,
                header.leader_epoch,
                self.end.end.plus(-1),
                self.end.epoch
            );
            return Err(MigrationError::unusable(path, reason));
        }
        self.end = SnapshotId { end: header.next_offset(), epoch: header.leader_epoch };
        self.apply(batch, path)
    }

    fn apply(&mut self, batch: &Batch, path: &Path) -> Result<(), MigrationError> {
        let unknown = |offset: Offset, cause: String| {
            let reason =
                format!("has an unknown record at offset {offset}, perhaps of a newer Kafka: {cause}");
            MigrationError::unusable(path, reason)
        };
        let base_offset = batch.header.base_offset;
        if batch.header.attributes.is_control() {
            if let Some(record) = VotersRecord::in_batch(batch) {
                let voters = voters_of(record);
                self.voters = voters.ok_or_else(|| unknown(base_offset, "a voter has no endpoint".into()))?;
            }
            return Ok(());
        }
        for record in
            batch.records(BATCH_BYTES_MAX).map_err(|error| unknown(base_offset, error.to_string()))?
        {
            let decoded = MetadataRecord::decode(&record.value.unwrap_or_default());
            self.builder.apply(decoded.map_err(|error| unknown(record.offset, error.to_string()))?);
        }
        Ok(())
    }
}

fn is_footer(batch: &Batch) -> bool {
    let last = batch.records(BATCH_BYTES_MAX).ok().and_then(|mut records| records.pop());
    batch.header.attributes.is_control()
        && last.and_then(|record| ControlType::from_key(&record.key?)) == Some(ControlType::SnapshotFooter)
}

/// Reads the next batch; `None` if it is incomplete or corrupt.
fn next_batch(reader: &mut BufReader<&File>) -> io::Result<Option<Batch>> {
    let mut bytes = Vec::new();
    reader.take(HEADER_BYTES as u64).read_to_end(&mut bytes)?;
    let Ok(header) = BatchHeader::parse(&bytes) else { return Ok(None) };
    reader.take((header.size_bytes().min(BATCH_BYTES_MAX) - HEADER_BYTES) as u64).read_to_end(&mut bytes)?;
    Ok(intact_batch(bytes.into()))
}

fn intact_batch(mut bytes: Bytes) -> Option<Batch> {
    Batch::split_from(&mut bytes).ok().filter(|batch| batch.verify_crc().is_ok())
}

/// Whether the bytes from `position` on are a torn write, which was never acknowledged. A complete batch with a
/// bad CRC, or invalid bytes followed by a valid batch, are corruption instead.
fn is_torn_tail(file: &File, position: u64, size_bytes: u64) -> io::Result<bool> {
    let Some(length) = usize::try_from(size_bytes - position).ok().filter(|it| *it <= BATCH_BYTES_MAX) else {
        return Ok(false);
    };
    let mut rest = vec![0; length];
    file.read_exact_at(&mut rest, position)?;
    let rest = Bytes::from(rest);
    // Trailing zeros indicate a torn write, because blocks that a power loss left unwritten read as zeros.
    let is_unwritten = rest.ends_with(&[0; 16]);
    let is_short = match BatchHeader::parse(&rest) {
        // A batch whose length extends past the end of the file is normally a torn write. But if the bytes that are
        // present match its CRC, the batch is complete and its length field, which the CRC does not cover, is
        // corrupt.
        Ok(header) => header.size_bytes() > length && header.verify_crc(&rest).is_err(),
        Err(error) => matches!(error, BatchError::Incomplete { .. }),
    };
    Ok((is_short || is_unwritten) && (1..length).all(|at| intact_batch(rest.slice(at..)).is_none()))
}
