//! Serves FUSE requests from a [`Volume`].
//!
//! [`Server`] has one method per request type. Each method only builds a [`Call`] and selects the volume operation to
//! run, and the `reply` module sends the result. Every request goes through `Server::plan`, which decides the faults
//! to inject.
//!
//! Kernel passthrough is not used, because no quota or fault could apply to such an open file. Nor is `FOPEN_NOFLUSH`,
//! because a fault on `close` would miss the files that were open before its rule.

mod damage;
mod direct_io;
mod kernel;
mod listing;
mod reply;
mod requests;
mod sync_scope;
mod system_call;
mod turns;
mod unwritten;
mod workers;

use std::ffi::OsStr;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::Sender;

use fuser::{InitFlags, KernelConfig, Request};
use rustix::io::Errno;

use crate::fault::{self, Caching, Call, Faults, Operation, Plan};
use crate::quota::blocks_of;
use crate::trace::Observation;
use crate::volume::{InodeId, Result, Volume, WAITING_READS_MAX};
pub(crate) use direct_io::DirectIo;
pub(crate) use kernel::Kernel;
use reply::SendReply;
pub(crate) use sync_scope::is_in_write;
pub(crate) use turns::Turns;
use workers::Workers;

/// The maximum size of a FUSE write request under the kernel's default `max_pages_limit`.
pub(crate) const WRITE_BYTES_MAX: u32 = 1 << 20;
/// The maximum number of pending background requests: readahead, writeback and asynchronous I/O.
const BACKGROUND_MAX: u16 = WAITING_READS_MAX + 64;
/// Above this number of background requests, the kernel omits optional readahead and writeback.
const CONGESTION_THRESHOLD: u16 = 48;

/// The FUSE capabilities to request if the kernel supports them.
///
/// Three capabilities are omitted on purpose. The writeback cache would let `write(2)` succeed before the quota is
/// checked. Lock forwarding is unnecessary, because the kernel's local locks suffice for a single mount.
/// `FUSE_ATOMIC_O_TRUNC` truncates a file before the kernel has finished checking that this is allowed.
const CAPABILITIES: [InitFlags; 9] = [
    InitFlags::FUSE_ASYNC_DIO,
    InitFlags::FUSE_CACHE_SYMLINKS,
    InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP,
    InitFlags::FUSE_DO_READDIRPLUS,
    InitFlags::FUSE_DONT_MASK,
    InitFlags::FUSE_HANDLE_KILLPRIV_V2,
    InitFlags::FUSE_PARALLEL_DIROPS,
    InitFlags::FUSE_POSIX_ACL,
    InitFlags::FUSE_READDIRPLUS_AUTO,
];

/// Serves a volume to the kernel.
#[derive(Debug)]
pub(crate) struct Server {
    volume: Arc<Volume>,
    faults: Faults,
    kernel: Kernel,
    turns: Arc<Turns>,
    workers: Workers,
    direct_io: DirectIo,
    /// Notified at unmount.
    ended: Sender<()>,
    /// Whether the kernel supports shared `mmap` of files that bypass the page cache (since Linux 6.6).
    maps_uncached_files: bool,
}

/// A call that is ready to be served, with the faults to inject and the observers (such as traces) to notify.
struct Planned {
    call: Call,
    /// The target inode.
    id: InodeId,
    plan: Option<Plan>,
    caching: Caching,
    observation: Option<Observation>,
    /// The files whose mappings must be written back before the call takes space.
    mapped_at_risk: Vec<InodeId>,
    /// Whether the call caches holes for which there may be no space.
    needs_admission: bool,
    /// Whether the call writes back stores that precede a power loss. No rule applies to it.
    is_collected: bool,
}

/// The target of a request: an inode, and optionally a name in it.
type Subject<'a> = (InodeId, Option<&'a OsStr>);

/// A request's target, and the second target of a rename, link or copy.
struct Subjects<'a>(Subject<'a>, Option<Subject<'a>>);

impl<'a> From<Subject<'a>> for Subjects<'a> {
    fn from(subject: Subject<'a>) -> Self {
        Self(subject, None)
    }
}

/// A call's target file, whose properties are looked up on demand to evaluate fault conditions.
struct CallTarget<'a> {
    volume: &'a Volume,
    subjects: Subjects<'a>,
    transfer: Transfer,
    thread: u32,
}

/// How a request moves data.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Transfer {
    Ordinary,
    /// A fill or a writeback of the page cache.
    Paging,
    /// A write that is durable when it returns.
    Synchronous,
}

impl CallTarget<'_> {
    fn path_of(&self, (id, name): Subject<'_>) -> PathBuf {
        let path = self.volume.path_of(id).unwrap_or_else(|_| Path::new("").into());
        match name {
            Some(name) => path.join(name),
            None => path.to_path_buf(),
        }
    }
}

impl fault::Subject for CallTarget<'_> {
    fn path(&self) -> PathBuf {
        self.path_of(self.subjects.0)
    }

    fn other_path(&self) -> Option<PathBuf> {
        self.subjects.1.map(|other| self.path_of(other))
    }

    fn file(&self) -> Option<(fault::Kind, u64)> {
        // For link(2), stat the source inode, because the new name does not exist yet.
        let linked = self.subjects.1.filter(|(_, name)| name.is_none() && self.subjects.0.1.is_some());
        let stat = match linked.unwrap_or(self.subjects.0) {
            (id, None) => self.volume.attributes(id).ok()?.stat,
            (parent, Some(name)) => self.volume.stat_at(parent, name).ok()?,
        };
        let kind = match rustix::fs::FileType::from_raw_mode(stat.st_mode) {
            rustix::fs::FileType::RegularFile => fault::Kind::File,
            rustix::fs::FileType::Directory => fault::Kind::Directory,
            rustix::fs::FileType::Symlink => fault::Kind::Symlink,
            _ => fault::Kind::Special,
        };
        Some((kind, stat.st_size.unsigned_abs()))
    }

    fn free_bytes(&self) -> u64 {
        let space = self.volume.statfs(InodeId::ROOT);
        space.map_or(0, |space| space.free_blocks * crate::quota::BLOCK_BYTES)
    }

    fn is_paging(&self) -> bool {
        self.transfer == Transfer::Paging
    }

    fn is_synchronous(&self) -> bool {
        self.transfer == Transfer::Synchronous
    }

    fn new_blocks(&self, offset: u64, length: u64) -> Vec<Range<u64>> {
        self.volume.blocks_to_allocate(self.subjects.0.0, blocks_of(offset, length))
    }

    fn thread(&self) -> Option<u32> {
        Some(self.thread)
    }
}

impl Server {
    /// Creates a server. `threads` is the number of threads that read requests from the FUSE device.
    pub(crate) fn new(
        faults: Faults,
        kernel: Kernel,
        (threads, turns): (usize, Arc<Turns>),
        direct_io: DirectIo,
        ended: Sender<()>,
    ) -> Self {
        Self {
            volume: kernel.volume().clone(),
            faults,
            kernel,
            turns,
            workers: Workers::new(threads),
            direct_io,
            ended,
            maps_uncached_files: false,
        }
    }

    fn configure(&mut self, config: &mut KernelConfig) {
        self.maps_uncached_files = config.capabilities().contains(InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP);
        for capability in CAPABILITIES {
            // With `readdirplus`, fuser lists node IDs, which differ from inode numbers after a power loss.
            if capability == InitFlags::FUSE_DO_READDIRPLUS && self.volume.has_record() {
                continue;
            }
            if let Err(missing) = config.add_capabilities(capability) {
                tracing::debug!(?missing, "the kernel lacks FUSE capabilities that quotafs uses");
            }
        }
        if self.direct_io == DirectIo::Synchronous {
            config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO);
        }
        // Ignore errors: if a setting is rejected, its default applies.
        let _ = config.set_max_write(WRITE_BYTES_MAX);
        let _ = config.set_max_background(BACKGROUND_MAX);
        let _ = config.set_congestion_threshold(CONGESTION_THRESHOLD);
    }

    /// Serve a request.
    fn serve<'a, T, R: SendReply<T>>(
        &self,
        call: Call,
        subject: impl Into<Subjects<'a>>,
        reply: R,
        operation: impl FnOnce(&Volume) -> Result<T> + Send + 'static,
    ) {
        self.serve_with_plan(call, subject, reply, move |volume, _, _| operation(volume));
    }

    /// Serves a request that creates, removes or renames directory entries.
    fn change_name<'a, T, R: SendReply<T>>(
        &self,
        call: Call,
        subject: impl Into<Subjects<'a>>,
        reply: R,
        operation: impl FnOnce(&Volume) -> Result<T> + Send + 'static,
    ) {
        let subjects = subject.into();
        let names = [Some(subjects.0), subjects.1].into_iter().flatten();
        let names = names.filter_map(|(id, name)| Some((id, name?.to_owned())));
        // Collect the entry names only if a fault rule is installed. Nothing else uses them, so this saves an
        // allocation.
        let names: Vec<_> = if self.faults.in_force() { names.collect() } else { Vec::new() };
        self.serve_with_plan(call, subjects, reply, move |volume, _, plan| {
            let done = operation(volume)?;
            if plan.is_some_and(Plan::is_not_durable) {
                names.iter().for_each(|(directory, name)| volume.never_sync_name(*directory, name));
            }
            Ok(done)
        });
    }

    /// Serves a request whose operation needs access to the reply or to the fault plan.
    fn serve_with_plan<'a, T, R: SendReply<T>>(
        &self,
        call: Call,
        subject: impl Into<Subjects<'a>>,
        reply: R,
        operation: impl FnOnce(&Volume, &mut R, Option<&Plan>) -> Result<T> + Send + 'static,
    ) {
        let _turn = self.turns.take();
        self.dispatch(
            self.may_block(call.operation),
            self.plan(call, subject.into(), Transfer::Ordinary),
            reply,
            operation,
        );
    }

    /// The last step of a request that changes a file's data: if `is_needed`, it clears the setuid and setgid bits.
    fn privilege_drop(&self, id: InodeId, is_needed: bool) -> impl Fn() -> Result<()> + use<> {
        let kernel = is_needed.then(|| self.kernel.clone());
        move || match &kernel {
            Some(kernel) => kernel.drop_privileges(id),
            None => Ok(()),
        }
    }

    /// Like [`privilege_drop`](Self::privilege_drop), for a request in which the kernel does not say whether it is
    /// needed. It says so only for writes and truncations.
    fn privilege_drop_by_caller(&self, id: InodeId, request: &Request) -> impl Fn() -> Result<()> + use<> {
        let (kernel, thread, privileged) = (self.kernel.clone(), request.pid(), is_privileged(request));
        move || {
            // A caller outside this process's PID namespace has no id.
            if !kernel.volume().has_privileges(id)?
                || crate::process::has_fsetid(thread).unwrap_or(privileged)
            {
                return Ok(());
            }
            kernel.drop_privileges(id)
        }
    }

    /// Whether the operation may block for long enough to stall other requests.
    fn may_block(&self, operation: Operation) -> bool {
        use Operation::{
            CopyFileRange, Create, Fallocate, Fdatasync, Fsync, Fsyncdir, Mkdir, Mknod, Statfs, Symlink,
        };
        match operation {
            Fsync | Fdatasync | Fsyncdir | Fallocate => true,
            CopyFileRange | Create | Mkdir | Mknod | Statfs | Symlink | Operation::Write => {
                self.volume.is_settling()
            }
            _ => false,
        }
    }

    /// Determines which faults to inject into a call, and reports the call to observers such as traces.
    fn plan(&self, call: Call, subjects: Subjects<'_>, transfer: Transfer) -> Planned {
        let id = subjects.0.0;
        let target = CallTarget { volume: &self.volume, subjects, transfer, thread: call.thread };
        let is_writeback = call.operation == Operation::Write && transfer == Transfer::Paging;
        let is_collected = is_writeback && self.kernel.is_collecting_stores();
        let (plan, caching) =
            if is_collected { (None, Caching::Nothing) } else { self.faults.plan(&call, &target) };
        let mut planned = Planned {
            call,
            id,
            plan,
            caching,
            observation: None,
            mapped_at_risk: Vec::new(),
            needs_admission: false,
            is_collected,
        };
        if self.kernel.observers.is_observed() {
            let (observation, effects) = self.kernel.observers.begin(&call, &target);
            planned.observation = Some(observation);
            if !effects.is_empty() {
                let injected = self.faults.plan_effects(&call, fault::Subject::path(&target), effects);
                planned.plan = planned.plan.into_iter().chain([injected]).reduce(Plan::and);
            }
            // Bypass the page cache, so that observers see the program's actual reads rather than cache fills.
            if self.maps_uncached_files && matches!(call.operation, Operation::Open | Operation::Create) {
                planned.caching = Caching::Nothing;
            }
        }
        if matches!(call.operation, Operation::Write | Operation::Fallocate | Operation::CopyFileRange) {
            let blocks = blocks_of(call.offset, call.length);
            planned.mapped_at_risk =
                self.volume.mapped_files_at_risk(id, blocks, transfer == Transfer::Paging);
        } else if call.operation == Operation::Read && transfer == Transfer::Paging {
            // A page fault can hold its address space locked, and an eviction needs that lock to start threads.
            let is_own = || crate::process::of_thread(call.thread) == Some(std::process::id());
            planned.needs_admission =
                self.volume.needs_admission(id, blocks_of(call.offset, call.length)) && !is_own();
        }
        planned
    }

    /// Serves a request on the current thread if possible. Hands it to a worker thread if its faults require that, or
    /// if blocking here would leave no thread to read FUSE requests.
    fn dispatch<T, R: SendReply<T>>(
        &self,
        may_block: bool,
        planned: Planned,
        reply: R,
        operation: impl FnOnce(&Volume, &mut R, Option<&Plan>) -> Result<T> + Send + 'static,
    ) {
        let needs_thread = planned.plan.as_ref().is_some_and(Plan::needs_thread)
            || !planned.mapped_at_risk.is_empty()
            || planned.needs_admission;
        if !needs_thread && let Some(_permit) = self.workers.inline_permit(may_block) {
            return serve_now(&self.kernel, &self.faults, planned, reply, operation);
        }
        let kernel = self.kernel.clone();
        let faults = self.faults.clone();
        self.workers.run(move || serve_now(&kernel, &faults, planned, reply, operation));
    }
}

/// Runs the operation with its faults, and sends the reply.
fn serve_now<T, R: SendReply<T>>(
    kernel: &Kernel,
    faults: &Faults,
    Planned { call, id, plan, caching, observation, mapped_at_risk, needs_admission, is_collected }: Planned,
    mut reply: R,
    operation: impl FnOnce(&Volume, &mut R, Option<&Plan>) -> Result<T>,
) {
    // Check for a simulated power loss while holding the volume's lock, so that none can occur between the check
    // and the operation.
    let work = || {
        if !mapped_at_risk.is_empty() {
            kernel
                .volume()
                .write_back_mapped(&mapped_at_risk, Some((id, blocks_of(call.offset, call.length))));
        }
        if needs_admission {
            kernel.volume().admit_read(id, call.offset, call.length);
        }
        run(kernel.volume(), |volume| match !is_collected && faults.has_no_power(&call) {
            true => Err(Errno::IO),
            false => operation(volume, &mut reply, plan.as_ref()),
        })
    };
    let result = match &plan {
        Some(plan) => plan.run(work),
        None => work(),
    };

    let power_loss = plan.as_ref().and_then(Plan::power_loss);
    if let Some((plan, survives)) = plan.as_ref().zip(power_loss) {
        faults.cut_power(plan, &call);
        kernel.crash_in_call(id, blocks_of(call.offset, call.length), survives);
    }

    if let Some(observation) = observation {
        observation.end(result.as_ref().map(R::bytes).map_err(|errno| *errno));
    }
    reply.send_reply(result, caching);
    if power_loss.is_some() || plan.is_some_and(|plan| plan.damages()) {
        kernel.invalidate(id);
    }
}

/// Runs an operation, turning a panic into `EIO` so that the mount survives.
fn run<T>(volume: &Volume, operation: impl FnOnce(&Volume) -> Result<T>) -> Result<T> {
    let _running = volume.running();
    catch_unwind(AssertUnwindSafe(|| operation(volume))).unwrap_or_else(|_| {
        tracing::error!("an operation panicked; its caller gets EIO");
        Err(Errno::IO)
    })
}

/// A call without a byte range.
fn call(operation: Operation, request: &Request) -> Call {
    ranged(operation, request, 0, 0)
}

/// A call with a byte range.
fn ranged(operation: Operation, request: &Request, offset: u64, length: u64) -> Call {
    Call { operation, offset, length, thread: request.pid(), changes: operation.changes() }
}

/// Whether the caller may use the blocks reserved for root. Kernel writeback counts as privileged, because the data
/// that it writes has already been accepted from the application.
fn is_privileged(request: &Request) -> bool {
    request.uid().is_none_or(|uid| uid == 0)
}
