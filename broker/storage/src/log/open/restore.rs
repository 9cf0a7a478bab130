//! Restores a log's deleted files from their open descriptors.
//!
//! A deleted file is restored from its open descriptor. If it still has a hard link elsewhere, it is linked again.
//! Linux cannot link a file whose link count is zero, so such a file is cloned if the filesystem supports reflinks,
//! and otherwise copied in chunks. Once a chunk is synced, a hole is punched in its place in the source, so that even
//! a large log needs little free space.

use std::io::IoSlice;
use std::ops::Range;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{AtFlags, CWD};
use wire::ids::{LeaderEpoch, Offset};

use super::OpenError;
use crate::FileError;
use crate::log::identity::Identity;
use crate::log::io::{self, DiskFile};
use crate::log::names::{ASIDE, Kind, PARTIAL};
use crate::log::segment::Segment;
use crate::log::segment::batches::{BatchIter, Bounds};
use crate::log::state::damage::Damage;
use crate::log::{Log, partition_metadata};

/// The size of the chunks in which a deleted file is copied. Only one chunk at a time needs extra disk space.
const PIECE_BYTES: usize = 4 << 20;

/// The result of restoring a log's deleted or replaced files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    /// The size of the restored files.
    pub bytes: u64,
    /// The offset ranges that could not be restored, because their files were not open when they were deleted.
    pub lost: Vec<Range<Offset>>,
    /// The new paths of files that had replaced the segment files, and were renamed out of the way.
    pub put_aside: Vec<PathBuf>,
}

/// The result of restoring one segment's file.
pub(crate) enum SegmentOutcome {
    /// The segment's file was not missing.
    InPlace,
    /// The segment's file was restored.
    Back,
    /// The segment's file cannot be restored, because it was not open when it was deleted.
    Gone,
}

impl Log {
    /// Restores the log's files and runs crash recovery, which verifies the restored records and rebuilds
    /// indexes, leader epochs and producer state.
    ///
    /// # Errors
    /// When a file cannot be written or linked. A retry resumes where this attempt stopped.
    pub(crate) fn restore(&mut self, now_ms: i64) -> Result<Restored, OpenError> {
        let mut restored = Restored::default();
        io::create_dir(&self.dir)?;
        let segments: Vec<_> = self.shared.read().segments().cloned().collect();
        self.move_foreign_files_aside(&segments, &mut restored)?;
        self.rebuild(restored, put_back, now_ms)
    }

    /// Calls `reconcile` for each segment, and then reopens the log. The `bool` passed to `reconcile` is true for the
    /// last segment.
    pub(in crate::log) fn rebuild(
        &mut self,
        mut restored: Restored,
        reconcile: impl Fn(&Segment, bool, &mut Restored) -> Result<SegmentOutcome, FileError>,
        now_ms: i64,
    ) -> Result<Restored, OpenError> {
        let (segments, end_offset) = {
            let view = self.shared.read();
            (view.segments().cloned().collect::<Vec<_>>(), view.end_offset)
        };

        let next_offsets = segments.iter().skip(1).map(|segment| segment.base_offset).chain([end_offset]);
        let mut changed_from = None;
        for (segment, next_offset) in segments.iter().zip(next_offsets) {
            let is_active = segments.last().is_some_and(|last| Arc::ptr_eq(last, segment));
            match reconcile(segment, is_active, &mut restored)? {
                SegmentOutcome::InPlace => continue,
                SegmentOutcome::Back => {
                    restored.bytes += segment.size_bytes();
                    self.reopen_segment(segment)?;
                }
                SegmentOutcome::Gone if next_offset > segment.base_offset => {
                    restored.lost.push(segment.base_offset..next_offset);
                    self.shared.report(Damage::missing(&self.dir, segment.base_offset..next_offset));
                    DiskFile::create(segment.log.path())?;
                }
                SegmentOutcome::Gone => {}
            }
            changed_from.get_or_insert(segment.base_offset);
        }

        if let Some(topic_id) = self.topic_id {
            partition_metadata::save(&self.dir, topic_id)?;
        }
        self.shared.read().epochs.clone().save(&self.dir)?;
        let damage = self.shared.read().current_damage();
        damage.save(&self.dir)?;
        io::sync_dir(&self.dir)?;

        if let Some(offset) = changed_from {
            let mut view = self.shared.write();
            view.recovery_point = view.recovery_point.min(offset);
        }
        let producers = self.producers.clone();
        let transactions = self.shared.read().transactions.clone();
        self.recover_in_place(now_ms)?;

        let intact_end = self.shared.read().end_offset;
        if intact_end < end_offset {
            // The log is shorter after recovery than it was before. Recovery treats an unreadable end as an
            // unfinished write, but these records had been fully written, so record them as damage to be repaired.
            self.shared.report(Damage::missing(&self.dir, intact_end..end_offset));
            self.shared.read().active.transactions.invalidate();
        }
        if restored.lost.is_empty() && intact_end <= end_offset {
            // Put back the producer state from before the recovery. The recovered state comes from a snapshot, which
            // has only each producer's last batch, so a retry of an earlier batch would not be recognized as a
            // duplicate.
            self.producers = producers;
            self.shared.write().transactions = transactions;
        }
        self.skip_to_offset(end_offset, now_ms)?;
        Ok(restored)
    }

    /// Reopens the segment by its path, which frees the space of the unlinked file.
    fn reopen_segment(&self, segment: &Arc<Segment>) -> Result<(), FileError> {
        let restored = Segment::open(&self.dir, segment.base_offset, false)?;
        restored.log.get()?;
        self.shared.write().exchange(segment, Arc::new(restored));
        // Later changes to the file invalidate only the byte ranges in the new segment.
        segment.withdraw(segment.size_bytes());
        Ok(())
    }

    /// If none of this log's open segment files is still at its path, assumes that the directory was replaced, and
    /// renames the segment, index and snapshot files found there out of the way. A `.log` file with the same name as
    /// one of this log's segments stays, so that `put_back` can compare the two.
    fn move_foreign_files_aside(
        &self,
        segments: &[Arc<Segment>],
        restored: &mut Restored,
    ) -> Result<(), FileError> {
        let open = segments.iter().filter_map(|segment| Some((segment.log.path(), segment.log.opened()?)));
        let mut any_open = false;
        for (path, file) in open {
            if Identity::named(&path)? == Some(Identity::of(file, &path)?) {
                return Ok(());
            }
            any_open = true;
        }
        if !any_open || segments.iter().any(|segment| segment.log.is_closed_in_place()) {
            return Ok(());
        }
        for name in io::list(&self.dir)? {
            let Some((offset, kind)) = Kind::parse(&name) else { continue };
            let is_compared =
                kind == Kind::Log && segments.iter().any(|segment| segment.base_offset == offset);
            if !is_compared {
                restored.put_aside.push(put_aside(&self.dir.join(name))?);
            }
        }
        Ok(())
    }
}

/// Restores the segment's file at its path. If a different file is already there, it is kept only if it has the same
/// batches or, for the active segment, is more up to date.
fn put_back(segment: &Segment, is_last: bool, restored: &mut Restored) -> Result<SegmentOutcome, FileError> {
    let path = segment.log.path();
    let named = Identity::named(&path)?;
    let Some(open) = &segment.log.opened() else {
        return Ok(if named.is_some() { SegmentOutcome::InPlace } else { SegmentOutcome::Gone });
    };
    if named == Some(Identity::of(open, &path)?) {
        return Ok(SegmentOutcome::InPlace);
    }

    if named.is_some() {
        let foreign = DiskFile::open(path.clone())?;
        let ours = Content::measure(open, segment.base_offset, segment.size_bytes())?;
        let theirs = Content::measure(&foreign, segment.base_offset, foreign.size_bytes()?)?;
        let is_whole = segment.moved_bytes() == 0;
        // The file at the path has the same batches, so it was already restored externally.
        if is_whole && theirs == ours {
            return Ok(SegmentOutcome::Back);
        }
        if is_whole && is_last && theirs.goes_further_than(&ours) {
            let aside = free_name(&path)?;
            bring(segment, open, &aside)?;
            restored.put_aside.push(aside);
            return Ok(SegmentOutcome::Back);
        }
        restored.put_aside.push(put_aside(&path)?);
    }

    bring(segment, open, &path)?;
    Ok(SegmentOutcome::Back)
}

/// A summary of the valid batches in a segment file, used to compare two versions of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Content {
    epoch: LeaderEpoch,
    end_offset: Offset,
    /// A hash of all batch CRCs, in order.
    digest: u64,
}

impl Content {
    fn measure(file: &DiskFile, base_offset: Offset, size_bytes: u64) -> Result<Self, FileError> {
        let mut content = Self { epoch: LeaderEpoch::NONE, end_offset: Offset(-1), digest: 0 };
        let bounds = Bounds::new(base_offset, None, size_bytes);
        let mut walk = BatchIter::new(file, &bounds);
        while let Ok((_, batch)) = walk.take_intact()? {
            content.epoch = batch.header.leader_epoch;
            content.end_offset = batch.header.next_offset();
            content.digest = content.digest.rotate_left(7) ^ u64::from(batch.header.crc);
        }
        Ok(content)
    }

    /// Whether this file is more up to date than `other`, comparing the last leader epoch first and then the end
    /// offset.
    fn goes_further_than(&self, other: &Self) -> bool {
        (self.epoch, self.end_offset) > (other.epoch, other.end_offset)
    }
}

/// Renames a file so that it is ignored, and returns its new path.
pub(crate) fn put_aside(path: &Path) -> Result<PathBuf, FileError> {
    let aside = free_name(path)?;
    io::rename(path, &aside)?;
    Ok(aside)
}

pub(crate) fn free_name(path: &Path) -> Result<PathBuf, FileError> {
    let mut number = 1;
    loop {
        let mut name = path.as_os_str().to_owned();
        name.push(format!("{ASIDE}{number}"));
        if Identity::named(Path::new(&name))?.is_none() {
            return Ok(name.into());
        }
        number += 1;
    }
}

/// Restores the segment's open `file` at `path`.
fn bring(segment: &Segment, file: &DiskFile, path: &Path) -> Result<(), FileError> {
    let descriptor = format!("/proc/self/fd/{}", file.as_fd().as_raw_fd());
    if rustix::fs::linkat(CWD, descriptor, CWD, path, AtFlags::SYMLINK_FOLLOW).is_ok() {
        return Ok(());
    }
    let mut partial = path.as_os_str().to_owned();
    partial.push(PARTIAL);
    let partial = PathBuf::from(partial);
    let size_bytes = segment.size_bytes();
    let copy = match segment.moved_bytes() {
        0 => DiskFile::create(partial.clone())?,
        // An earlier attempt was interrupted, so continue with its partial copy. Starting over would lose records,
        // because each chunk is erased from the source file once it has been copied.
        _ => DiskFile::open(partial.clone())?,
    };
    if segment.moved_bytes() == 0 && rustix::fs::ioctl_ficlone(&copy, file).is_ok() {
        copy.truncate(size_bytes)?;
    } else {
        move_pieces(segment, file, &copy, size_bytes)?;
    }
    copy.sync()?;
    io::rename(&partial, path)
}

fn move_pieces(
    segment: &Segment,
    file: &DiskFile,
    copy: &DiskFile,
    size_bytes: u64,
) -> Result<(), FileError> {
    // Invalidate the byte ranges that readers hold in this segment. The loop below punches a hole in the source file
    // for each copied chunk, so those readers would get zeros.
    segment.withdraw(size_bytes);
    while segment.moved_bytes() < size_bytes {
        let position = segment.moved_bytes();
        let piece = file.read_at(position, PIECE_BYTES.min((size_bytes - position) as usize))?;
        copy.write_at(&mut [IoSlice::new(&piece)], position)?;
        copy.sync()?;
        if piece.is_empty() || copy.read_at(position, piece.len())? != piece {
            let reason =
                std::io::Error::new(std::io::ErrorKind::InvalidData, "the restored file failed verification");
            return Err(FileError::of("restore", copy.path())(reason));
        }
        segment.note_moved(position + piece.len() as u64);
        // The hole must not end within a page. The kernel would zero that page in place, although a socket may still
        // refer to it.
        let moved_bytes = segment.moved_bytes();
        let end = if moved_bytes < size_bytes {
            moved_bytes
        } else {
            size_bytes.next_multiple_of(PIECE_BYTES as u64)
        };
        // If the filesystem cannot punch holes, the space is freed when the file is closed.
        file.punch_hole(position..end);
    }
    Ok(())
}
