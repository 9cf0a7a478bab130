//! Opening, reading and writing files.
//!
//! Every call that can allocate space first charges the blocks to the quota, then writes, and finally releases any
//! blocks that it did not use. This order ensures that the quota is never exceeded, even briefly.

use std::cell::LazyCell;
use std::ops::Range;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::RwLockUpgradableReadGuard;
use rustix::buffer::spare_capacity;
use rustix::fs::{
    FallocateFlags, Mode, OFlags, SeekFrom, chmod, fallocate, fdatasync, fstat, fsync, ftruncate, open, seek,
};
use rustix::io::{Errno, pread, pwrite};

use super::account::Charge;
use super::handles::{Handle, Synchronous};
use super::inode::by_descriptor;
use super::{HandleId, InodeId, Result, Volume};
use crate::quota::{AtTheEdge, BLOCK_BYTES, Extents, Grant, QuotaId, Tree, blocks_of, blocks_within};

/// The most that one `copy_file_range` copies.
pub(crate) const COPY_BYTES: usize = 1 << 20;

/// The flags with which the backing file is opened.
///
/// `O_APPEND` is dropped because the kernel already supplies the offset, `O_DIRECT` because FUSE's buffers
/// are not aligned, and `O_TRUNC` because truncation is a separate, accounted request.
pub(super) fn open_flags(flags: i32) -> OFlags {
    let given = OFlags::from_bits_retain(flags as u32);
    let kept = given & (OFlags::RDONLY | OFlags::WRONLY | OFlags::RDWR | OFlags::SYNC | OFlags::DSYNC);
    kept | OFlags::CLOEXEC | OFlags::NOCTTY | OFlags::NONBLOCK
}

/// Maps `O_SYNC` and `O_DSYNC` in `flags` to what each write must make durable before it returns.
pub(super) fn synchronous(flags: i32) -> Synchronous {
    match flags & libc::O_SYNC {
        libc::O_SYNC => Synchronous::Everything,
        libc::O_DSYNC => Synchronous::Data,
        _ => Synchronous::Nothing,
    }
}

/// Open a descriptor's file again.
pub(super) fn reopen(descriptor: &OwnedFd, flags: OFlags) -> Result<OwnedFd> {
    open(by_descriptor(descriptor), flags | OFlags::CLOEXEC, Mode::empty())
}

/// Reopens a file even if its mode denies the owner access. This is needed because a program can write to a
/// read-only file that it has just created.
pub(crate) fn reopen_as_owner(descriptor: &OwnedFd, flags: OFlags) -> Result<OwnedFd> {
    match reopen(descriptor, flags) {
        Err(Errno::ACCESS) => {}
        opened => return opened,
    }
    let path = by_descriptor(descriptor);
    let mode = Mode::from_raw_mode(fstat(descriptor)?.st_mode);
    chmod(&path, mode | Mode::RUSR | Mode::WUSR).map_err(|_| Errno::ACCESS)?;
    let opened = reopen(descriptor, flags);
    chmod(&path, mode).and(opened)
}

/// Simulates copy-on-write: extra blocks charged to a quota during an overwrite, and released on drop.
struct Copies<'a> {
    tree: &'a Tree,
    quota: QuotaId,
    blocks: u64,
}

impl Drop for Copies<'_> {
    fn drop(&mut self) {
        self.tree.release_blocks(self.quota, self.blocks);
    }
}

impl Volume {
    /// Open a file.
    pub fn open_file(&self, id: InodeId, flags: i32) -> Result<HandleId> {
        let inode = self.inode(id)?;
        let file = reopen(&*inode.descriptor(&self.backing)?, open_flags(flags))?;
        // A rename or unlink may have freed the inode since the kernel looked it up. It can still be read, but writes
        // could not be charged. `ESTALE` makes the kernel look the name up again.
        let is_read_only = flags & (libc::O_ACCMODE | libc::O_TRUNC) == libc::O_RDONLY;
        if !self.accounts.opened(id, &inode.account) && !is_read_only {
            return Err(Errno::STALE);
        }
        Ok(self.handles.insert(Handle { inode, file, synchronous: synchronous(flags) }))
    }

    /// Handles a FUSE flush, which the kernel sends for each `close(2)`.
    pub fn flush(&self, handle: HandleId) -> Result<()> {
        let handle = self.handles.get(handle)?;
        self.accounts.closing(handle.inode.id, &handle.inode.account);
        if let Some(record) = &self.record {
            record.closed(handle.inode.id);
        }
        Ok(())
    }

    /// Releases a handle after its last descriptor is closed.
    pub fn release(&self, handle: HandleId) {
        // Hold the read lock, so that a simulated crash cannot reset the space accounting during the release. Use
        // `read_recursive`, which does not queue behind a waiting writer: that writer may be waiting for a running
        // call, which in turn waits for this release to free space.
        let _running = self.running.read_recursive();
        let Some(handle) = self.handles.remove(handle) else { return };
        self.accounts.released(handle.inode.id, &handle.inode.account, &self.tree);
        if let Some(Handle { inode, file, .. }) = Arc::into_inner(handle) {
            // Cache the descriptor, so that the next call on the file need not reopen it.
            inode.keep(&self.backing, &Arc::new(file));
        }
    }

    /// Reads up to `length` bytes at `offset`. Returns fewer only at the end of the file.
    pub fn read(&self, handle: HandleId, offset: u64, length: usize) -> Result<Vec<u8>> {
        read_at(&self.handles.get(handle)?.file, offset, length)
    }

    /// Writes at `offset` and returns the byte count, which is short if the quota or the disk fills up.
    pub fn write(&self, handle: HandleId, offset: u64, data: &[u8], privileged: bool) -> Result<usize> {
        self.write_with_edge(handle, offset, data, privileged, || AtTheEdge::Short)
    }

    /// Like [`write`](Self::write), but if the data does not fit, asks `edge` whether the count may be short.
    pub(crate) fn write_with_edge(
        &self,
        handle: HandleId,
        offset: u64,
        data: &[u8],
        privileged: bool,
        edge: impl FnOnce() -> AtTheEdge,
    ) -> Result<usize> {
        let handle = self.handles.get(handle)?;
        let edge = LazyCell::new(edge);
        let written =
            self.charge_and_write(&handle, (handle.synchronous, || *edge), offset, data, privileged)?;
        let rest = data.get(written..).unwrap_or_default();
        if !rest.is_empty() && *edge == AtTheEdge::Whole {
            // The backing filesystem took only a part.
            self.write_all(&handle, handle.synchronous, offset + written as u64, rest, privileged)?;
            return Ok(data.len());
        }
        Ok(written)
    }

    /// Goes on after short writes, until all of `data` is written or a write fails.
    fn write_all(
        &self,
        handle: &Handle,
        synchronous: Synchronous,
        offset: u64,
        data: &[u8],
        privileged: bool,
    ) -> Result<()> {
        let mut written = 0;
        while let Some(rest) = data.get(written..).filter(|rest| !rest.is_empty()) {
            let position = offset + written as u64;
            match self.charge_and_write(
                handle,
                (synchronous, || AtTheEdge::Short),
                position,
                rest,
                privileged,
            )? {
                0 => return Err(Errno::IO),
                bytes => written += bytes,
            }
        }
        Ok(())
    }

    /// The write is short only if both `edge` and the quota allow that.
    fn charge_and_write(
        &self,
        handle: &Handle,
        (synchronous, edge): (Synchronous, impl FnOnce() -> AtTheEdge),
        offset: u64,
        data: &[u8],
        privileged: bool,
    ) -> Result<usize> {
        let blocks = blocks_of(offset, data.len() as u64);
        let charge = handle.inode.account.charge.upgradable_read();
        let missing: u64 = charge.extents.missing(blocks.clone()).map(|gap| gap.end - gap.start).sum();
        let _copies = self.charge_copies(charge.quota, blocks.end - blocks.start - missing, privileged)?;
        if missing == 0 {
            let charge = RwLockUpgradableReadGuard::downgrade(charge);
            return self.write_to(handle, synchronous, &charge.extents, offset, data);
        }

        let mut charge = RwLockUpgradableReadGuard::upgrade(charge);
        let (charged, data) = match self.charge_blocks(charge.quota, missing, privileged, edge) {
            Grant::All => (missing, data),
            Grant::Refused(refusal) => return Err(refusal),
            Grant::Part(charged, refusal) => {
                let fits = end_of_granted(&charge.extents, blocks, charged) * BLOCK_BYTES;
                let length = usize::try_from(fits.saturating_sub(offset)).unwrap_or(usize::MAX);
                (charged, data.get(..length).filter(|data| !data.is_empty()).ok_or(refusal)?)
            }
        };

        let written = self.write_to(handle, synchronous, &charge.extents, offset, data);
        let length = *written.as_ref().unwrap_or(&0) as u64;
        let added = charge.extents.insert(blocks_of(offset, length));
        self.tree.release_blocks(charge.quota, charged - added);
        written
    }

    /// Like [`write`](Self::write), for pages that were changed through a mapping. `O_SYNC` does not apply to them.
    pub(crate) fn write_back(
        &self,
        handle: HandleId,
        offset: u64,
        data: &[u8],
        privileged: bool,
    ) -> Result<usize> {
        let handle = self.handles.get(handle)?;
        if !self.is_filled.load(Ordering::Acquire) {
            // The kernel takes a short writeback for a complete one.
            self.write_all(&handle, Synchronous::Nothing, offset, data, privileged)?;
            return Ok(data.len());
        }
        let mut charge = handle.inode.account.charge.write();
        let written = self.write_to(&handle, Synchronous::Nothing, &charge.extents, offset, data)?;
        let added = charge.extents.insert(blocks_of(offset, written as u64));
        self.tree.adopt(charge.quota, added, 0);
        Ok(written)
    }

    /// Simulates copy-on-write: charges `blocks` extra blocks for the duration of an overwrite.
    fn charge_copies(&self, quota: QuotaId, blocks: u64, privileged: bool) -> Result<Option<Copies<'_>>> {
        if !self.copies_on_write || blocks == 0 {
            return Ok(None);
        }
        self.charge_all_blocks(quota, blocks, privileged)?;
        Ok(Some(Copies { tree: &self.tree, quota, blocks }))
    }

    fn write_to(
        &self,
        handle: &Handle,
        synchronous: Synchronous,
        extents: &Extents,
        offset: u64,
        data: &[u8],
    ) -> Result<usize> {
        self.before_change(&handle.inode, extents, offset, data.len() as u64)?;
        if let Some(record) = &self.record {
            record.files.write(handle.inode.id, extents, offset..offset + data.len() as u64)?;
        }
        let written = pwrite(&handle.file, data, offset)?;
        if let Some(record) = &self.record
            && synchronous != Synchronous::Nothing
        {
            let data_only = synchronous == Synchronous::Data;
            record.sync_range(handle.inode.id, offset..offset + written as u64, data_only)?;
        }
        Ok(written)
    }

    /// Syncs a write whose per-call flags, as with `pwritev2`, require more durability than the descriptor's open
    /// flags.
    pub(crate) fn sync_write(&self, handle: HandleId, bytes: Range<u64>, flags: i32) -> Result<()> {
        let wanted = synchronous(flags);
        if wanted == Synchronous::Nothing || wanted == self.handles.get(handle)?.synchronous {
            return Ok(());
        }
        self.sync_ranges(handle, &[bytes], wanted == Synchronous::Data)
    }

    /// Whether a write would need new blocks.
    pub fn needs_space(&self, handle: HandleId, offset: u64, length: u64) -> Result<bool> {
        let handle = self.handles.get(handle)?;
        let charge = handle.inode.account.charge.read();
        Ok(self.copies_on_write || charge.extents.missing(blocks_of(offset, length)).next().is_some())
    }

    /// Reads `length` bytes at `offset` without needing an open handle. Holes and bytes past the end of the file read
    /// as zeros.
    pub fn peek(&self, id: InodeId, offset: u64, length: usize) -> Result<Vec<u8>> {
        let file = reopen_as_owner(&*self.inode(id)?.descriptor(&self.backing)?, OFlags::RDONLY)?;
        let mut data = read_at(&file, offset, length)?;
        data.resize(length, 0);
        Ok(data)
    }

    /// Implements `copy_file_range`. The data is copied rather than reflinked, so it counts fully against the
    /// quota.
    pub fn copy(
        &self,
        from: (HandleId, u64),
        to: (HandleId, u64),
        length: u64,
        privileged: bool,
    ) -> Result<usize> {
        let data =
            self.read(from.0, from.1, COPY_BYTES.min(usize::try_from(length).unwrap_or(COPY_BYTES)))?;
        if data.is_empty() { Ok(0) } else { self.write(to.0, to.1, &data, privileged) }
    }

    /// Truncates or extends a file to `size`. Unless the file grows, blocks allocated beyond the new end are freed.
    pub fn set_size(&self, id: InodeId, handle: Option<HandleId>, size: u64) -> Result<()> {
        let inode = self.inode(id)?;
        let handle = handle.map(|handle| self.handles.get(handle)).transpose()?;
        let reopened = match &handle {
            Some(_) => None,
            None => Some(reopen(&*inode.descriptor(&self.backing)?, OFlags::WRONLY | OFlags::NONBLOCK)?),
        };
        let file = handle.as_ref().map(|handle| &handle.file).or(reopened.as_ref()).ok_or(Errno::BADF)?;
        let mut charge = inode.account.charge.write();
        self.before_change(&inode, &charge.extents, size, u64::MAX)?;
        let grows = size > fstat(file)?.st_size.unsigned_abs();
        ftruncate(file, size)?;
        if let Some(record) = &self.record {
            record.files.resize(id, size);
        }
        if !grows {
            self.free(&mut charge, size.div_ceil(BLOCK_BYTES)..u64::MAX);
        }
        Ok(())
    }

    /// Implements `fallocate(2)`: preallocates a range, zeroes it, or punches a hole in it.
    pub fn allocate(
        &self,
        handle: HandleId,
        offset: u64,
        length: u64,
        mode: i32,
        privileged: bool,
    ) -> Result<()> {
        let handle = self.handles.get(handle)?;
        let mode = FallocateFlags::from_bits_retain(mode as u32);
        let mut charge = handle.inode.account.charge.write();
        self.before_change(&handle.inode, &charge.extents, offset, length)?;
        if mode.contains(FallocateFlags::PUNCH_HOLE) {
            return self.punch(&handle.file, &mut charge, offset, length);
        }
        if !(mode - FallocateFlags::KEEP_SIZE - FallocateFlags::ZERO_RANGE).is_empty() {
            return Err(Errno::OPNOTSUPP);
        }

        let blocks = blocks_of(offset, length);
        let missing: Vec<_> = charge.extents.missing(blocks.clone()).collect();
        let wanted = missing.iter().map(|gap| gap.end - gap.start).sum();
        self.charge_all_blocks(charge.quota, wanted, privileged)?;

        let size = fstat(&handle.file)?.st_size;
        if let Err(error) = fallocate(&handle.file, mode, offset, length) {
            self.tree.release_blocks(charge.quota, wanted);
            self.undo_allocation(&handle.file, &missing, size.unsigned_abs());
            return Err(error);
        }
        charge.extents.insert(blocks);
        if let Some(record) = &self.record
            && !mode.contains(FallocateFlags::KEEP_SIZE)
        {
            record.files.extend(handle.inode.id, offset + length);
        }
        Ok(())
    }

    /// Frees the blocks of a failed `fallocate`, because ext4 keeps what it allocated before `ENOSPC`.
    fn undo_allocation(&self, file: &OwnedFd, allocated: &[Range<u64>], size: u64) {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let undone = allocated.iter().try_for_each(|gap| {
            fallocate(file, flags, gap.start * BLOCK_BYTES, (gap.end - gap.start) * BLOCK_BYTES)
        });
        if let Err(errno) = undone.and_then(|()| {
            if fstat(file)?.st_size.unsigned_abs() == size { Ok(()) } else { ftruncate(file, size) }
        }) {
            tracing::warn!(%errno, "a failed allocation may have left blocks behind: run quotafs verify");
        }
    }

    /// Punches a hole as tmpfs does: frees the blocks that the range covers completely, and writes zeros over the
    /// rest of the range. Partial blocks are never punched on the backing filesystem, because filesystems differ in
    /// how they handle them.
    fn punch(&self, file: &OwnedFd, charge: &mut Charge, offset: u64, length: u64) -> Result<()> {
        let size = fstat(file)?.st_size.unsigned_abs();
        let end = offset.saturating_add(length).min(size);
        let whole = blocks_within(offset, length);
        if !whole.is_empty() {
            let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            fallocate(file, flags, whole.start * BLOCK_BYTES, (whole.end - whole.start) * BLOCK_BYTES)?;
        }
        let head = whole.start * BLOCK_BYTES;
        let tail = whole.end * BLOCK_BYTES;
        let edges =
            if whole.is_empty() { [offset..end, end..end] } else { [offset..head.min(end), tail..end] };
        for edge in edges.into_iter().filter(|edge| !edge.is_empty()) {
            zero(file, charge, edge)?;
        }
        self.free(charge, whole.clone());
        let beyond = size.div_ceil(BLOCK_BYTES)..u64::MAX;
        if whole.end > beyond.start { free_beyond_end(file, charge, size, beyond) } else { Ok(()) }
    }

    /// Implements `fsync(2)`, or `fdatasync(2)` if `data_only` is set.
    pub fn sync(&self, handle: HandleId, data_only: bool) -> Result<()> {
        let handle = self.handles.get(handle)?;
        let sync = || self.sync_backing(&handle, data_only);
        match &self.record {
            Some(record) => record.sync((handle.inode.id, handle.inode.kind), data_only, sync),
            None => sync(),
        }
    }

    /// Make parts of a file durable.
    pub(crate) fn sync_ranges(&self, handle: HandleId, ranges: &[Range<u64>], data_only: bool) -> Result<()> {
        let handle = self.handles.get(handle)?;
        self.sync_backing(&handle, data_only)?;
        let Some(record) = &self.record else { return Ok(()) };
        ranges.iter().try_for_each(|bytes| record.sync_range(handle.inode.id, bytes.clone(), data_only))
    }

    /// Whether durability tracking has recorded unsynced data for this file.
    pub(crate) fn has_unsynced_data(&self, id: InodeId) -> bool {
        self.record.as_ref().is_some_and(|record| record.files.contains(id))
    }

    fn sync_backing(&self, handle: &Handle, data_only: bool) -> Result<()> {
        match (self.is_disposable, data_only) {
            (true, _) => Ok(()),
            (false, true) => fdatasync(&handle.file),
            (false, false) => fsync(&handle.file),
        }
    }

    /// Implements `SEEK_DATA` and `SEEK_HOLE`: returns the position of the next data or hole at or after `offset`.
    pub fn seek(&self, handle: HandleId, offset: i64, whence: i32) -> Result<u64> {
        let handle = self.handles.get(handle)?;
        let offset = u64::try_from(offset).map_err(|_| Errno::NXIO)?;
        match whence {
            libc::SEEK_DATA => seek(&handle.file, SeekFrom::Data(offset)),
            libc::SEEK_HOLE => seek(&handle.file, SeekFrom::Hole(offset)),
            _ => Err(Errno::INVAL),
        }
    }

    /// Charges blocks to a quota. If it is full, first waits for pending closes of deleted files to free space.
    fn charge_blocks(
        &self,
        quota: QuotaId,
        wanted: u64,
        privileged: bool,
        edge: impl FnOnce() -> AtTheEdge,
    ) -> Grant {
        if self.tree.charge_if_free(quota, wanted, 0, privileged)
            || self.charge_or_await_releases(quota, wanted, 0, privileged)
        {
            return Grant::All;
        }
        self.tree.charge(quota, wanted, privileged, edge())
    }

    /// Like [`charge_blocks`](Self::charge_blocks), but charges all or none.
    fn charge_all_blocks(&self, quota: QuotaId, wanted: u64, privileged: bool) -> Result<()> {
        if self.charge_or_await_releases(quota, wanted, 0, privileged) {
            return Ok(());
        }
        self.tree.charge_all_blocks(quota, wanted, privileged)
    }

    fn free(&self, charge: &mut Charge, blocks: Range<u64>) {
        let freed = charge.extents.remove(blocks);
        self.tree.release_blocks(charge.quota, freed);
    }
}

/// Reads up to `length` bytes at `offset`, stopping early at the end of the file.
fn read_at(file: &OwnedFd, offset: u64, length: usize) -> Result<Vec<u8>> {
    let mut data = Vec::with_capacity(length);
    while data.len() < length {
        let position = offset + data.len() as u64;
        if pread(file, spare_capacity(&mut data), position)? == 0 {
            break;
        }
    }
    // Drop any extra bytes: `pread` fills the buffer's capacity, which may exceed `length`.
    data.truncate(length);
    Ok(data)
}

/// The end of the longest prefix of `blocks` that needs at most `granted` new blocks.
fn end_of_granted(extents: &Extents, blocks: Range<u64>, mut granted: u64) -> u64 {
    for gap in extents.missing(blocks.clone()) {
        if granted < gap.end - gap.start {
            return gap.start + granted;
        }
        granted -= gap.end - gap.start;
    }
    blocks.end
}

/// Frees the blocks beyond EOF that are no longer charged to the quota. ext4 cannot punch holes beyond EOF, so this
/// frees all blocks there with `ftruncate`, and then preallocates the still charged ones again.
fn free_beyond_end(file: &OwnedFd, charge: &Charge, size: u64, beyond: Range<u64>) -> Result<()> {
    ftruncate(file, size)?;
    for run in charge.extents.runs().filter(|run| run.end > beyond.start) {
        let start = run.start.max(beyond.start);
        fallocate(file, FallocateFlags::KEEP_SIZE, start * BLOCK_BYTES, (run.end - start) * BLOCK_BYTES)?;
    }
    Ok(())
}

/// Write zeros into the allocated part of a range that lies within one or two blocks.
fn zero(file: impl AsFd, charge: &Charge, range: Range<u64>) -> Result<()> {
    let blocks = blocks_of(range.start, range.end - range.start);
    for run in charge.extents.runs().filter(|run| run.start < blocks.end && run.end > blocks.start) {
        let start = range.start.max(run.start * BLOCK_BYTES);
        let end = range.end.min(run.end * BLOCK_BYTES);
        let zeros = vec![0; usize::try_from(end - start).map_err(|_| Errno::INVAL)?];
        pwrite(&file, &zeros, start)?;
    }
    Ok(())
}
