//! Converts segments in the message formats from before Kafka 0.11 when their log is opened, so that no other
//! code has to handle them.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use wire::batch::legacy::{self, LegacyError};
use wire::batch::{Batch, BatchError, HEADER_BYTES};
use wire::ids::Offset;

use super::OpenError;
use crate::FileError;
use crate::log::LogConfig;
use crate::log::io::DiskFile;
use crate::log::names::Kind;
use crate::log::segment::output::Output;
use crate::log::segment::records::INFLATED_BYTES_MAX;
use crate::log::segment::swap;

const CHUNK_BYTES: usize = 1 << 20;
const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Converts the segments that begin with pre-0.11 messages to record batches. Such segments are always the oldest in
/// a log.
pub(in crate::log) fn upgrade(
    dir: &Arc<Path>,
    segments: impl IntoIterator<Item = Offset>,
    config: &LogConfig,
) -> Result<(), OpenError> {
    for base_offset in segments {
        let file = DiskFile::open(Kind::Log.path(dir, base_offset))?;
        if !is_old(&file)? {
            break;
        }
        tracing::info!(path = %file.path().display(), "converting a segment from a message format older than Kafka 0.11");
        let mut output = Output::create(dir, base_offset, config)?;
        for_each_batch(&file, |batch| Ok(output.add(batch, None)?))?;
        output.finish()?;
        swap::announce(dir, base_offset)?;
        // Rename the converted segment's files over the originals right away.
        swap::complete(dir, base_offset)?;
    }
    Ok(())
}

/// Whether a file begins with a valid legacy message.
fn is_old(file: &DiskFile) -> Result<bool, FileError> {
    Ok(legacy::is_legacy(&file.read_readable(0, HEADER_BYTES)?)
        && legacy::take_batch(&mut file.read_at(0, MESSAGE_BYTES_MAX)?.into(), INFLATED_BYTES_MAX).is_ok())
}

/// Calls `work` with the file's content, converted to batches. A truncated last message is skipped.
fn for_each_batch(
    file: &DiskFile,
    mut work: impl FnMut(&Bytes) -> Result<(), OpenError>,
) -> Result<(), OpenError> {
    let size_bytes = file.size_bytes()?;
    let mut position = 0;
    let mut chunk = Bytes::new();

    loop {
        let before_bytes = chunk.len();
        let needed_bytes = match take_batch(&mut chunk) {
            Ok(batch) => {
                position += (before_bytes - chunk.len()) as u64;
                work(&batch)?;
                continue;
            }
            Err(UpgradeError::Incomplete(needed_bytes)) => needed_bytes,
            Err(UpgradeError::Damaged(reason)) => {
                return Err(OpenError::damaged(file.path(), position, reason));
            }
        };

        let available_bytes = (size_bytes - position) as usize;
        let is_cut_off = needed_bytes > available_bytes && before_bytes >= HEADER_BYTES;
        if is_cut_off || before_bytes == available_bytes {
            return Ok(());
        }
        chunk = file.read_at(position, needed_bytes.max(CHUNK_BYTES).min(available_bytes))?.into();
    }
}

enum UpgradeError {
    Incomplete(usize),
    Damaged(String),
}

fn take_batch(chunk: &mut Bytes) -> Result<Bytes, UpgradeError> {
    if legacy::is_legacy(chunk) {
        return legacy::take_batch(chunk, INFLATED_BYTES_MAX).map_err(|error| match error {
            LegacyError::Incomplete { needed_bytes } => UpgradeError::Incomplete(needed_bytes),
            error => UpgradeError::Damaged(error.to_string()),
        });
    }
    Batch::split_from(chunk).map(|batch| batch.bytes).map_err(|error| match error {
        BatchError::Incomplete { needed_bytes, .. } => UpgradeError::Incomplete(needed_bytes),
        error => UpgradeError::Damaged(error.to_string()),
    })
}
