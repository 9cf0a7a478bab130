//! The FUSE request handlers.

use std::ffi::OsStr;
use std::io;
use std::path::Path;

use fuser::{
    AccessFlags, CopyFileRangeFlags, FallocateFlags, FileHandle, FileType, Filesystem, INodeNo, IoctlFlags,
    KernelConfig, LockOwner, Mode, OpenAccMode, OpenFlags, RenameFlags, ReplyAttr, ReplyCopyFileRange,
    ReplyCreate, ReplyData, ReplyDirectory, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyIoctl,
    ReplyLseek, ReplyOpen, ReplyStatfs, ReplyStatx, ReplyWrite, ReplyXattr, Request, RequestId,
    SecurityContext, SetAttr, StatxAttr, StatxMask, TimeOrNow, Whence, WriteFlags, XattrFlags,
};
use rustix::io::Errno;

use super::damage::{self, override_attributes, refuse_if_full};
use super::reply::{SendReply, attributes};
use super::sync_scope::{self, Scope};
use super::unwritten::WriteReply;
use super::{Server, Subjects, Transfer, call, is_privileged, listing, ranged, run};
use crate::fault::{Caching, Call, Operation, Plan};
use crate::quota::BLOCK_BYTES;
use crate::volume::{COPY_BYTES, Change, HandleId, InodeId, New, Owner, Time, Volume};

const ACCESS_ACL: &str = "system.posix_acl_access";

fn inode(number: INodeNo) -> InodeId {
    InodeId(number.0)
}

fn handle(number: FileHandle) -> HandleId {
    HandleId(number.0)
}

fn owner(fuser::Owner { uid, gid, .. }: fuser::Owner, umask: Mode) -> Owner {
    Owner { uid, gid, umask: permissions(umask) }
}

fn permissions(mode: Mode) -> u32 {
    mode.bits().into()
}

/// The file type bits of `st_mode`.
fn type_bits(kind: FileType) -> u32 {
    match kind {
        FileType::RegularFile => libc::S_IFREG,
        FileType::Directory => libc::S_IFDIR,
        FileType::Symlink => libc::S_IFLNK,
        FileType::NamedPipe => libc::S_IFIFO,
        FileType::Socket => libc::S_IFSOCK,
        FileType::CharDevice => libc::S_IFCHR,
        FileType::BlockDevice => libc::S_IFBLK,
    }
}

fn time(time: TimeOrNow) -> Time {
    match time {
        TimeOrNow::Now => Time::Now,
        TimeOrNow::SpecificTime(time) => Time::At(time),
    }
}

impl Filesystem for Server {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        self.configure(config);
        Ok(())
    }

    fn destroy(&self) {
        // Ignore a send error, which only means that nobody is waiting for the unmount.
        let _ = self.ended.send(());
    }

    fn interrupt(&self, _: &Request, _: RequestId) -> Result<(), fuser::Errno> {
        // Calls are not interruptible, as on a local disk. The default method also logs a warning.
        Err(fuser::Errno::ENOSYS)
    }

    fn lookup(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let parent = inode(parent);
        let wanted = name.to_owned();
        self.serve_with_plan(
            call(Operation::Lookup, request),
            (parent, Some(name)),
            reply,
            move |volume, _, plan| {
                let mut found = volume.lookup(parent, &wanted)?;
                override_attributes(plan, &mut found.attributes);
                Ok(found)
            },
        );
    }

    fn forget(&self, request: &Request, number: INodeNo, lookups: u64) {
        self.volume.forget(inode(number), lookups);
        self.turns.after_forget(request.request_id().0);
    }

    fn getattr(&self, request: &Request, number: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let id = inode(number);
        self.serve_with_plan(call(Operation::Getattr, request), (id, None), reply, move |volume, _, plan| {
            let mut found = volume.attributes(id)?;
            override_attributes(plan, &mut found);
            Ok(found)
        });
    }

    fn statx(
        &self,
        request: &Request,
        number: INodeNo,
        _: Option<FileHandle>,
        _: StatxMask,
        reply: ReplyStatx,
    ) {
        let id = inode(number);
        self.serve_with_plan(call(Operation::Getattr, request), (id, None), reply, move |volume, _, plan| {
            let mut found = volume.attributes(id)?;
            override_attributes(plan, &mut found);
            Ok(StatxAttr { btime: volume.created(id)?, ..attributes(&found).into() })
        });
    }

    fn setattr(
        &self,
        request: &Request,
        number: INodeNo,
        SetAttr { mode, uid, gid, size, atime, mtime, .. }: SetAttr,
        fh: Option<FileHandle>,
        kills_privileges: bool,
        reply: ReplyAttr,
    ) {
        let mode = mode.map(permissions);
        let accessed = atime.map(time);
        let modified = mtime.map(time);
        let change = Change { mode, uid, gid, size, accessed, modified, kills_privileges };
        let id = inode(number);
        let open = fh.map(handle);
        let call = match size {
            Some(size) => ranged(Operation::Truncate, request, size, 0),
            None => call(Operation::Setattr, request),
        };
        self.serve(call, (id, None), reply, move |volume| volume.change(id, open, change));
    }

    fn readlink(&self, request: &Request, number: INodeNo, reply: ReplyData) {
        let id = inode(number);
        self.serve(call(Operation::Readlink, request), (id, None), reply, move |volume| volume.target(id));
    }

    fn mknod(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        umask: Mode,
        rdev: u32,
        caller: fuser::Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let parent = inode(parent);
        let new = name.to_owned();
        let mode = type_bits(kind) | permissions(mode);
        self.change_name(call(Operation::Mknod, request), (parent, Some(name)), reply, move |volume| {
            volume.make(parent, &new, &New::Node(mode, rdev.into()), owner(caller, umask))
        });
    }

    fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        caller: fuser::Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let parent = inode(parent);
        let new = name.to_owned();
        self.change_name(call(Operation::Mkdir, request), (parent, Some(name)), reply, move |volume| {
            volume.make(parent, &new, &New::Directory(permissions(mode)), owner(caller, umask))
        });
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let parent = inode(parent);
        let gone = name.to_owned();
        self.change_name(call(Operation::Unlink, request), (parent, Some(name)), reply, move |volume| {
            volume.unlink(parent, &gone)
        });
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let parent = inode(parent);
        let gone = name.to_owned();
        self.change_name(call(Operation::Rmdir, request), (parent, Some(name)), reply, move |volume| {
            volume.rmdir(parent, &gone)
        });
    }

    fn symlink(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        caller: fuser::Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let parent = inode(parent);
        let new = name.to_owned();
        let target = target.to_owned();
        self.change_name(call(Operation::Symlink, request), (parent, Some(name)), reply, move |volume| {
            volume.make(parent, &new, &New::Symlink(target), owner(caller, Mode::empty()))
        });
    }

    fn rename(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        newparent: INodeNo,
        newname: &OsStr,
        flags: RenameFlags,
        _: Option<fuser::Owner>,
        reply: ReplyEmpty,
    ) {
        let from = (inode(parent), name.to_owned());
        let to = (inode(newparent), newname.to_owned());
        let flags = rustix::fs::RenameFlags::from_bits_retain(flags.bits());
        let subjects = Subjects((from.0, Some(name)), Some((to.0, Some(newname))));
        self.change_name(call(Operation::Rename, request), subjects, reply, move |volume| {
            volume.rename((from.0, &from.1), (to.0, &to.1), flags)
        });
    }

    fn link(&self, request: &Request, number: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let id = inode(number);
        let parent = inode(parent);
        let new = name.to_owned();
        let subjects = Subjects((parent, Some(name)), Some((id, None)));
        self.change_name(call(Operation::Link, request), subjects, reply, move |volume| {
            volume.link(id, parent, &new)
        });
    }

    fn open(
        &self,
        request: &Request,
        number: INodeNo,
        flags: OpenFlags,
        kills_privileges: bool,
        reply: ReplyOpen,
    ) {
        let id = inode(number);
        let access = flags.acc_mode();
        let call = Call { changes: access != OpenAccMode::O_RDONLY, ..call(Operation::Open, request) };
        let drop_privileges = self.privilege_drop(id, kills_privileges);
        self.serve(call, (id, None), reply, move |volume| {
            let open = volume.open_file(id, flags.0)?;
            drop_privileges()?;
            Ok((open, access))
        });
    }

    fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        flags: OpenFlags,
        _kills_privileges: bool,
        caller: fuser::Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let parent = inode(parent);
        let new = name.to_owned();
        self.change_name(call(Operation::Create, request), (parent, Some(name)), reply, move |volume| {
            let (entry, open) =
                volume.create(parent, &new, permissions(mode), flags.0, owner(caller, umask))?;
            Ok((entry, open, flags.acc_mode()))
        });
    }

    fn tmpfile(
        &self,
        request: &Request,
        parent: INodeNo,
        mode: Mode,
        umask: Mode,
        flags: OpenFlags,
        _kills_privileges: bool,
        caller: fuser::Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let parent = inode(parent);
        self.serve(call(Operation::Create, request), (parent, None), reply, move |volume| {
            let (entry, open) =
                volume.create_unnamed(parent, permissions(mode), flags.0, owner(caller, umask))?;
            Ok((entry, open, flags.acc_mode()))
        });
    }

    fn read(
        &self,
        request: &Request,
        number: INodeNo,
        fh: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        lock_owner: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let id = inode(number);
        let open = handle(fh);
        let size = size as usize;
        let call = ranged(Operation::Read, request, offset, size as u64);
        let _turn = self.turns.take();
        // A read without a lock owner is a page cache fill: the kernel sets the owner only for direct reads.
        let is_paging = lock_owner.is_none();
        let transfer = if is_paging { Transfer::Paging } else { Transfer::Ordinary };
        let planned = self.plan(call, (id, None).into(), transfer);
        self.dispatch(false, planned, reply, move |volume, _, plan| {
            let mut data = volume.read(open, offset, size)?;
            if is_paging {
                volume.note_cached(id, offset, size as u64);
            }
            if let Some(plan) = plan {
                let length = data.len();
                plan.damage_read(&mut data, || volume.past(id, offset, length))?;
            }
            Ok(data)
        });
    }

    fn write(
        &self,
        request: &Request,
        number: INodeNo,
        fh: FileHandle,
        offset: u64,
        data: &[u8],
        write_flags: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let id = inode(number);
        let open = handle(fh);
        let privileged = is_privileged(request);
        let drop_privileges =
            self.privilege_drop(id, write_flags.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID));
        let _turn = self.turns.take();

        // The kernel copies a buffered write into the page cache before sending it here. If the write then fails or
        // is short, the reply uses `kernel` to evict the unwritten bytes, so that readers do not see them. This does
        // not apply to the writeback of memory-mapped pages, which stay cached.
        let is_paging = write_flags.contains(WriteFlags::FUSE_WRITE_CACHE);
        let is_cached = flags.acc_mode() == OpenAccMode::O_RDWR && !is_paging;
        let kernel = is_cached.then(|| self.kernel.clone());
        let reply = WriteReply { reply, kernel, id, range: offset..offset + data.len() as u64 };

        let (direct_io, thread, length) = (self.direct_io, request.pid(), data.len() as u64);
        let edge = move || direct_io.edge(flags, write_flags, thread, length);
        let write = move |volume: &Volume, offset: u64, data: &[u8]| {
            // First, as on Linux: a write that fails may have changed the file.
            drop_privileges()?;
            let written = if is_paging {
                volume.write_back(open, offset, data, privileged)?
            } else {
                volume.write_with_edge(open, offset, data, privileged, edge)?
            };
            if is_cached {
                volume.note_cached_write(id, offset, written as u64);
            }
            volume.sync_write(open, offset..offset + written as u64, flags.0)?;
            Ok(written)
        };

        let call = ranged(Operation::Write, request, offset, data.len() as u64);
        let is_synchronous = flags.0 & libc::O_DSYNC != 0;
        let transfer = match (is_paging, is_synchronous) {
            (true, _) => Transfer::Paging,
            (false, true) => Transfer::Synchronous,
            (false, false) => Transfer::Ordinary,
        };
        let planned = self.plan(call, (id, None).into(), transfer);
        let may_block = is_synchronous || self.may_block(Operation::Write);
        if planned.plan.is_none()
            && planned.observation.is_none()
            && planned.mapped_at_risk.is_empty()
            && !self.faults.has_no_power(&call)
            && let Some(_permit) = self.workers.inline_permit(may_block)
        {
            // Fast path: serving the write inline avoids copying the borrowed data.
            return reply
                .send_reply(run(&self.volume, |volume| write(volume, offset, data)), planned.caching);
        }

        let data = data.to_vec();
        self.dispatch(may_block, planned, reply, move |volume, _, plan| {
            let Some(plan) = plan else { return write(volume, offset, &data) };
            refuse_if_full(Some(plan), volume, (open, offset, data.len() as u64))?;
            damage::write(plan, volume, (id, offset, data), |offset, data| write(volume, offset, data))
        });
    }

    fn flush(&self, request: &Request, number: INodeNo, fh: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        let open = handle(fh);
        self.serve_with_plan(
            call(Operation::Flush, request),
            (inode(number), None),
            reply,
            move |volume, _, plan| {
                // Simulate a writeback error at close(2). Only `quotafs sweep` injects this fault.
                match plan.and_then(Plan::failed_sync) {
                    Some(aftermath) => volume.fail_sync(open, aftermath),
                    None => volume.flush(open),
                }
            },
        );
    }

    fn release(
        &self,
        _: &Request,
        _: INodeNo,
        fh: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        let _turn = self.turns.take();
        // Inject no faults into `release`: no caller waits for its result.
        self.volume.release(handle(fh));
        reply.ok();
    }

    fn fsync(&self, request: &Request, number: INodeNo, fh: FileHandle, data_only: bool, reply: ReplyEmpty) {
        let open = handle(fh);
        let operation = if data_only { Operation::Fdatasync } else { Operation::Fsync };
        let thread = request.pid();
        self.serve_with_plan(
            call(operation, request),
            (inode(number), None),
            reply,
            move |volume, _, plan| match plan.and_then(Plan::failed_sync) {
                // A sync that fails on a full disk reports the lack of space.
                Some(aftermath) if plan.is_some_and(Plan::is_full) => {
                    volume.fail_sync(open, aftermath).map_err(|_| Errno::NOSPC)
                }
                Some(aftermath) => volume.fail_sync(open, aftermath),
                None if plan.is_some_and(Plan::is_not_durable) => Ok(()),
                None if !volume.has_unsynced_data(inode(number)) => volume.sync(open, data_only),
                None => match sync_scope::of_thread(thread) {
                    Scope::File => volume.sync(open, data_only),
                    Scope::Written => volume.sync_ranges(open, &[], data_only),
                    Scope::Mapped(ranges) => volume.sync_ranges(open, &ranges, data_only),
                },
            },
        );
    }

    fn fallocate(
        &self,
        request: &Request,
        number: INodeNo,
        fh: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let id = inode(number);
        let open = handle(fh);
        let privileged = is_privileged(request);
        let drop_privileges = self.privilege_drop_by_caller(id, request);
        let call = ranged(Operation::Fallocate, request, offset, length);
        self.serve_with_plan(call, (id, None), reply, move |volume, _, plan| {
            refuse_if_full(plan, volume, (open, offset, length))?;
            volume.allocate(open, offset, length, mode.bits(), privileged)?;
            drop_privileges()
        });
    }

    fn lseek(
        &self,
        request: &Request,
        number: INodeNo,
        fh: FileHandle,
        offset: u64,
        whence: Whence,
        reply: ReplyLseek,
    ) {
        let open = handle(fh);
        let whence = match whence {
            Whence::Data => libc::SEEK_DATA,
            Whence::Hole => libc::SEEK_HOLE,
        };
        self.serve(call(Operation::Lseek, request), (inode(number), None), reply, move |volume| {
            volume.seek(open, offset.cast_signed(), whence)
        });
    }

    fn copy_file_range(
        &self,
        request: &Request,
        ino_in: INodeNo,
        fh_in: FileHandle,
        offset_in: u64,
        ino_out: INodeNo,
        fh_out: FileHandle,
        offset_out: u64,
        length: u64,
        _: CopyFileRangeFlags,
        reply: ReplyCopyFileRange,
    ) {
        let from = (handle(fh_in), offset_in);
        let to = (handle(fh_out), offset_out);
        let privileged = is_privileged(request);
        let drop_privileges = self.privilege_drop_by_caller(inode(ino_out), request);
        let length = length.min(COPY_BYTES as u64);
        let call = ranged(Operation::CopyFileRange, request, offset_out, length);
        let subjects = Subjects((inode(ino_out), None), Some((inode(ino_in), None)));
        let is_split = self.faults.splits_copies();
        self.serve_with_plan(call, subjects, reply, move |volume, _, plan| {
            if is_split {
                // `EOPNOTSUPP` makes the kernel do the copy with reads and writes, which fault rules can then
                // match.
                return Err(Errno::OPNOTSUPP);
            }
            refuse_if_full(plan, volume, (to.0, to.1, length))?;
            let length = plan.and_then(Plan::short_bytes).map_or(length, |most| length.min(most));
            let copied = volume.copy(from, to, length, privileged)?;
            drop_privileges()?;
            Ok(copied)
        });
    }

    fn opendir(&self, request: &Request, number: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        let id = inode(number);
        self.serve(call(Operation::Opendir, request), (id, None), reply, move |volume| {
            Ok((volume.open_directory(id)?, OpenAccMode::O_RDONLY))
        });
    }

    fn readdir(
        &self,
        request: &Request,
        number: INodeNo,
        fh: FileHandle,
        offset: u64,
        reply: ReplyDirectory,
    ) {
        let open = handle(fh);
        self.serve_with_plan(
            call(Operation::Readdir, request),
            (inode(number), None),
            reply,
            move |volume, reply, _| listing::names(volume, open, offset, reply),
        );
    }

    fn readdirplus(
        &self,
        request: &Request,
        number: INodeNo,
        fh: FileHandle,
        offset: u64,
        reply: ReplyDirectoryPlus,
    ) {
        // Do not let the kernel cache the listed entries while any fault rule is installed. A rule may match an entry
        // without matching this directory, and it could not fire for a lookup that the kernel answers from its cache.
        let caching = if self.faults.in_force() { Caching::Nothing } else { Caching::Everything };
        let id = inode(number);
        let open = handle(fh);
        self.serve_with_plan(
            call(Operation::Readdir, request),
            (id, None),
            reply,
            move |volume, reply, _| listing::entries(volume, (id, open), offset, caching, reply),
        );
    }

    fn releasedir(&self, _: &Request, _: INodeNo, fh: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        let _turn = self.turns.take();
        self.volume.release_directory(handle(fh));
        reply.ok();
    }

    fn fsyncdir(
        &self,
        request: &Request,
        number: INodeNo,
        fh: FileHandle,
        data_only: bool,
        reply: ReplyEmpty,
    ) {
        let open = handle(fh);
        let call = call(Operation::Fsyncdir, request);
        self.serve_with_plan(call, (inode(number), None), reply, move |volume, _, plan| {
            if plan.is_some_and(Plan::is_not_durable) { Ok(()) } else { volume.sync(open, data_only) }
        });
    }

    fn syncfs(&self, request: &Request, _: INodeNo, reply: ReplyEmpty) {
        // Make all changes durable. (Linux sends this request only to some FUSE mounts.) This does not go through
        // `serve` like other requests, because `serve` holds the volume's lock and `sync_all` needs to take that lock
        // itself.
        let volume = self.volume.clone();
        let call = call(Operation::Fsyncdir, request);
        let has_power = !self.faults.has_no_power(&call);
        self.workers.run(move || {
            reply.send_reply(if has_power { volume.sync_all() } else { Err(Errno::IO) }, Caching::Everything);
        });
    }

    fn statfs(&self, request: &Request, number: INodeNo, reply: ReplyStatfs) {
        let id = inode(number);
        self.serve_with_plan(call(Operation::Statfs, request), (id, None), reply, move |volume, _, plan| {
            let mut space = volume.statfs(id)?;
            if let Some(free) = plan.and_then(Plan::free_bytes) {
                (space.free_blocks, space.available_blocks) = (free / BLOCK_BYTES, free / BLOCK_BYTES);
            }
            Ok(space)
        });
    }

    fn setxattr(
        &self,
        request: &Request,
        number: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: XattrFlags,
        _: u32,
        kills_setgid: bool,
        reply: ReplyEmpty,
    ) {
        let id = inode(number);
        let name = name.to_owned();
        let value = value.to_vec();
        self.serve(call(Operation::Setxattr, request), (id, None), reply, move |volume| {
            volume.set_extended(id, &name, &value, flags.bits())?;
            // The kernel also sets the flag for a default ACL, which does not change the mode.
            if kills_setgid && name == ACCESS_ACL { volume.clear_setgid(id) } else { Ok(()) }
        });
    }

    fn getxattr(&self, request: &Request, number: INodeNo, name: &OsStr, size: u32, reply: ReplyXattr) {
        let id = inode(number);
        let name = name.to_owned();
        self.serve(call(Operation::Getxattr, request), (id, None), reply, move |volume| {
            Ok((volume.extended(id, &name)?, size))
        });
    }

    fn listxattr(&self, request: &Request, number: INodeNo, size: u32, reply: ReplyXattr) {
        let id = inode(number);
        self.serve(call(Operation::Listxattr, request), (id, None), reply, move |volume| {
            Ok((volume.extended_names(id)?, size))
        });
    }

    fn removexattr(&self, request: &Request, number: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let id = inode(number);
        let name = name.to_owned();
        self.serve(call(Operation::Removexattr, request), (id, None), reply, move |volume| {
            volume.remove_extended(id, &name)
        });
    }

    fn access(&self, _: &Request, _: INodeNo, _: AccessFlags, reply: ReplyEmpty) {
        // Always succeed: with `default_permissions`, the kernel checks permissions itself.
        reply.ok();
    }

    fn ioctl(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        _: IoctlFlags,
        _: u32,
        _: &[u8],
        _: u32,
        reply: ReplyIoctl,
    ) {
        reply.error(fuser::Errno::ENOTTY);
    }
}
