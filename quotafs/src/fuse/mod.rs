//! The kernel's requests, answered from a [`Volume`].
//!
//! [`Server`] has one method for each request, which says in which [`Call`] it results, what the volume
//! does for it, and no more: how a result goes back is in `answer`, and `Server::plan` is the one place that
//! every request passes, where faults may act on it.

mod answer;
mod damage;
mod kernel;
mod listing;
mod requests;
mod sync_scope;
mod turns;
mod unwritten;
mod workers;

use std::ffi::OsStr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::Sender;

use fuser::{InitFlags, KernelConfig, Request};
use rustix::io::Errno;

use crate::fault::{self, Caching, Call, Faults, Operation, Plan};
use crate::trace::Observation;
use crate::volume::{InodeId, Result, Volume};
use answer::Answer;
pub(crate) use kernel::Kernel;
pub(crate) use turns::Turns;
use workers::Workers;

/// The largest write that comes in one request: what the kernel's default for `max_pages_limit` allows.
const WRITE_BYTES_MAX: u32 = 1 << 20;
/// Requests that the kernel sends without a caller waiting for each: reads ahead and asynchronous I/O.
const BACKGROUND_MAX: u16 = 64;

/// The FUSE capabilities to request, where the kernel has them.
///
/// Not among it: the writeback cache, for with it `write(2)` succeeds before the quota is asked; the
/// forwarding of locks, which the kernel does right by itself for a filesystem with one mount; and
/// `FUSE_ATOMIC_O_TRUNC`, with which a file is emptied before the kernel has decided that it may be.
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
    /// Notified at unmount.
    ended: Sender<()>,
    /// Whether the kernel can map files that bypass its cache (since Linux 6.6).
    maps_uncached_files: bool,
}

/// A call with its faults and observers.
struct Planned {
    call: Call,
    /// The inode that it is about.
    id: InodeId,
    plan: Option<Plan>,
    caching: Caching,
    observation: Option<Observation>,
}

/// The target of a request: an inode, and optionally a name in it.
type Subject<'a> = (InodeId, Option<&'a OsStr>);

/// A subject, and the other one where there are two.
struct Subjects<'a>(Subject<'a>, Option<Subject<'a>>);

impl<'a> From<Subject<'a>> for Subjects<'a> {
    fn from(subject: Subject<'a>) -> Self {
        Self(subject, None)
    }
}

/// The lookups that fault conditions need for a target.
struct Look<'a> {
    volume: &'a Volume,
    subjects: Subjects<'a>,
    is_paging: bool,
}

impl Look<'_> {
    fn path_of(&self, (id, name): Subject<'_>) -> PathBuf {
        let path = self.volume.path_of(id).unwrap_or_else(|_| Path::new("").into());
        match name {
            Some(name) => path.join(name),
            None => path.to_path_buf(),
        }
    }
}

impl fault::Subject for Look<'_> {
    fn path(&self) -> PathBuf {
        self.path_of(self.subjects.0)
    }

    fn other_path(&self) -> Option<PathBuf> {
        self.subjects.1.map(|other| self.path_of(other))
    }

    fn file(&self) -> Option<(fault::Kind, u64)> {
        // The new name of a link does not exist yet.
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
        self.is_paging
    }
}

impl Server {
    /// A server that so many threads call, alternately.
    pub(crate) fn new(
        faults: Faults,
        kernel: Kernel,
        (threads, turns): (usize, Arc<Turns>),
        ended: Sender<()>,
    ) -> Self {
        Self {
            volume: kernel.volume().clone(),
            faults,
            kernel,
            turns,
            workers: Workers::new(threads),
            ended,
            maps_uncached_files: false,
        }
    }

    fn configure(&mut self, config: &mut KernelConfig) {
        self.maps_uncached_files = config.capabilities().contains(InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP);
        for capability in CAPABILITIES {
            if let Err(missing) = config.add_capabilities(capability) {
                tracing::debug!(?missing, "the kernel lacks FUSE capabilities that quotafs uses");
            }
        }
        // Both answer with the nearest value that they take, which is then the kernel's own.
        let _ = config.set_max_write(WRITE_BYTES_MAX);
        let _ = config.set_max_background(BACKGROUND_MAX);
    }

    /// Serve a request.
    fn serve<'a, T, R: Answer<T>>(
        &self,
        call: Call,
        subject: impl Into<Subjects<'a>>,
        reply: R,
        operation: impl FnOnce(&Volume) -> Result<T> + Send + 'static,
    ) {
        self.fill(call, subject, reply, move |volume, _, _| operation(volume));
    }

    /// Serve a request that makes, removes or moves names.
    fn change_name<'a, T, R: Answer<T>>(
        &self,
        call: Call,
        subject: impl Into<Subjects<'a>>,
        reply: R,
        operation: impl FnOnce(&Volume) -> Result<T> + Send + 'static,
    ) {
        let subjects = subject.into();
        let names = [Some(subjects.0), subjects.1].into_iter().flatten();
        let names = names.filter_map(|(id, name)| Some((id, name?.to_owned())));
        // Only a fault asks for them.
        let names: Vec<_> = if self.faults.in_force() { names.collect() } else { Vec::new() };
        self.fill(call, subjects, reply, move |volume, _, plan| {
            let done = operation(volume)?;
            if plan.is_some_and(Plan::is_not_durable) {
                names.iter().for_each(|(directory, name)| volume.never_sync_name(*directory, name));
            }
            Ok(done)
        });
    }

    /// Serve a request whose operation fills the reply itself, or wants to know of faults.
    fn fill<'a, T, R: Answer<T>>(
        &self,
        call: Call,
        subject: impl Into<Subjects<'a>>,
        reply: R,
        operation: impl FnOnce(&Volume, &mut R, Option<&Plan>) -> Result<T> + Send + 'static,
    ) {
        let _turn = self.turns.take();
        self.carry_out(self.waits(call.operation), self.plan(call, subject.into(), false), reply, operation);
    }

    /// Whether a call can take so long that others must not wait for it.
    fn waits(&self, operation: Operation) -> bool {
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

    /// Find a call's faults, and announce it to the observers.
    fn plan(&self, call: Call, subjects: Subjects<'_>, is_paging: bool) -> Planned {
        let id = subjects.0.0;
        let look = Look { volume: &self.volume, subjects, is_paging };
        let (plan, caching) = self.faults.plan(&call, &look);
        let mut planned = Planned { call, id, plan, caching, observation: None };
        if self.kernel.observers.is_observed() {
            let (observation, effects) = self.kernel.observers.begin(&call, &look);
            planned.observation = Some(observation);
            if !effects.is_empty() {
                let injected = self.faults.plan_effects(&call, fault::Subject::path(&look), effects);
                planned.plan = planned.plan.into_iter().chain([injected]).reduce(Plan::and);
            }
            // Observers see a program's own reads, not those of the page cache.
            if self.maps_uncached_files && matches!(call.operation, Operation::Open | Operation::Create) {
                planned.caching = Caching::Nothing;
            }
        }
        planned
    }

    /// Serve a request; beside the others if it `waits`, or a fault makes it wait.
    fn carry_out<T, R: Answer<T>>(
        &self,
        waits: bool,
        planned: Planned,
        reply: R,
        operation: impl FnOnce(&Volume, &mut R, Option<&Plan>) -> Result<T> + Send + 'static,
    ) {
        let needs_thread = planned.plan.as_ref().is_some_and(Plan::needs_thread);
        if !needs_thread && let Some(_leave) = self.workers.leave(waits) {
            return serve_now(&self.kernel, &self.faults, planned, reply, operation);
        }
        let kernel = self.kernel.clone();
        let faults = self.faults.clone();
        self.workers.run(move || serve_now(&kernel, &faults, planned, reply, operation));
    }
}

/// Do what was asked for, and answer.
fn serve_now<T, R: Answer<T>>(
    kernel: &Kernel,
    faults: &Faults,
    Planned { call, id, plan, caching, observation }: Planned,
    mut reply: R,
    operation: impl FnOnce(&Volume, &mut R, Option<&Plan>) -> Result<T>,
) {
    // The power is checked while no crash can intervene.
    let work = || {
        run(kernel.volume(), |volume| match faults.has_no_power(&call) {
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
        kernel.crash_in_call(id, survives);
    }
    if let Some(observation) = observation {
        observation.end(result.as_ref().map(R::bytes).map_err(|errno| *errno));
    }
    reply.answer(result, caching);
    if power_loss.is_some() || plan.is_some_and(|plan| plan.damages()) {
        kernel.forget(id);
    }
}

/// Run an operation; a defect in it must fail the call, not the mount.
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

/// Whether the caller may use what is reserved. The kernel itself writes back what was promised before.
fn is_privileged(request: &Request) -> bool {
    request.uid().is_none_or(|uid| uid == 0)
}
