//! Intercepts a command's `sync(2)` and `syncfs(2)` with seccomp user notification, because Linux does not
//! forward them to FUSE filesystems.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, AsRawFd as _, FromRawFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W, sock_filter};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use rustix::io::Errno;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};

/// The `AUDIT_ARCH_*` value of this build's architecture. System calls made through another ABI are numbered
/// differently, so the filter does not intercept them.
const ARCHITECTURE: u32 = if cfg!(target_arch = "x86_64") { 0xc000_003e } else { 0xc000_00b7 };
const IS_SUPPORTED: bool = cfg!(any(target_arch = "x86_64", target_arch = "aarch64"));

/// The warning shown when `sync(2)` and `syncfs(2)` cannot be intercepted.
pub(crate) const UNSEEN: &str = "sync(2) and syncfs(2) make nothing durable here: they are seen only in a command, and \
                                 only with seccomp's user notification. A workload that relies on them must run \
                                 `quotafs sync \"$QUOTAFS_DIR\"`.";

/// A thread that handles one command's intercepted `sync(2)` and `syncfs(2)` calls. It exits once all of the
/// command's processes have been reaped.
#[derive(Debug)]
pub(crate) struct SyncCalls {
    is_unseen: Arc<AtomicBool>,
}

impl SyncCalls {
    /// Calls `on_sync` with the thread ID whenever `command` calls `sync(2)`, or `syncfs(2)` on `mountpoint`.
    /// The system call then succeeds without syncing the machine's other filesystems.
    pub(crate) fn watch(
        command: &mut Command,
        mountpoint: &std::path::Path,
        on_sync: impl Fn(u32) + Send + 'static,
    ) -> io::Result<Self> {
        let device = device_of(mountpoint)?;
        let (ours, theirs) = UnixStream::pair()?;
        // SAFETY: `send_listener` only makes system calls, with buffers on its stack.
        unsafe { command.pre_exec(move || send_listener(&theirs)) };

        let is_unseen = Arc::new(AtomicBool::new(true));
        let flag = is_unseen.clone();
        std::thread::Builder::new().name("sync-calls".to_owned()).spawn(move || {
            if let Some(listener) = receive_listener(&ours, &flag) {
                serve(&listener, device, on_sync);
            }
        })?;
        Ok(Self { is_unseen })
    }

    /// Whether the kernel or a sandbox rejected the seccomp filter. Only meaningful once the command has started.
    pub(crate) fn is_unseen(&self) -> bool {
        self.is_unseen.load(Ordering::Relaxed)
    }
}

/// A path's device number. Uses cached attributes, because the filesystem could be blocked.
fn device_of(path: impl rustix::path::Arg) -> io::Result<(u32, u32)> {
    let stat = statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::empty())?;
    Ok((stat.stx_dev_major, stat.stx_dev_minor))
}

/// Installs the seccomp filter and sends its listener to the parent, between `fork` and `exec`. The command still
/// runs if the filter cannot be installed.
fn send_listener(socket: &UnixStream) -> io::Result<()> {
    let listener = install_filter();
    let descriptor = listener.as_ref().map(|listener| listener.as_fd());
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if descriptor.is_some() {
        control.push(SendAncillaryMessage::ScmRights(descriptor.as_slice()));
    }
    sendmsg(socket, &[IoSlice::new(&[0])], &mut control, SendFlags::NOSIGNAL)?;
    // Before running the command, wait until the parent has recorded whether the filter was installed.
    rustix::io::retry_on_intr(|| rustix::io::read(socket, &mut [0]))?;
    Ok(())
}

fn install_filter() -> Option<OwnedFd> {
    let step = |code: u32, k: u32, jt: u8, jf: u8| sock_filter { code: code as u16, jt, jf, k };
    let mut steps = [
        step(BPF_LD | BPF_W | BPF_ABS, std::mem::offset_of!(libc::seccomp_data, arch) as u32, 0, 0),
        step(BPF_JMP | BPF_JEQ, ARCHITECTURE, 0, 3),
        step(BPF_LD | BPF_W | BPF_ABS, std::mem::offset_of!(libc::seccomp_data, nr) as u32, 0, 0),
        step(BPF_JMP | BPF_JEQ, libc::SYS_sync as u32, 2, 0),
        step(BPF_JMP | BPF_JEQ, libc::SYS_syncfs as u32, 1, 0),
        step(BPF_RET, libc::SECCOMP_RET_ALLOW, 0, 0),
        step(BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0, 0),
    ];
    let program = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
    // The filter is not a sandbox, so skip the speculation mitigations, which would slow the program.
    let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    // SAFETY: `program` and `steps` outlive the call, which copies them.
    let install = || unsafe {
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program)
    };

    let mut listener = if IS_SUPPORTED { install() } else { return None };
    if listener < 0 && io::Error::last_os_error().raw_os_error() == Some(libc::EACCES) {
        rustix::thread::set_no_new_privs(true).ok()?;
        listener = install();
    }
    // SAFETY: a non-negative result of `seccomp(2)` is a new descriptor that nothing else owns.
    (listener >= 0).then(|| unsafe { OwnedFd::from_raw_fd(listener as i32) })
}

fn receive_listener(socket: &UnixStream, is_unseen: &AtomicBool) -> Option<OwnedFd> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    rustix::io::retry_on_intr(|| {
        recvmsg(socket, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)
    })
    .ok()?;
    let listener = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    });

    is_unseen.store(listener.is_none(), Ordering::Relaxed);
    rustix::net::send(socket, &[0], SendFlags::NOSIGNAL).ok()?;
    listener
}

fn serve(listener: &OwnedFd, device: (u32, u32), on_sync: impl Fn(u32)) {
    loop {
        let mut polled = [PollFd::new(listener, PollFlags::IN)];
        match poll(&mut polled, None) {
            Err(Errno::INTR) => continue,
            Ok(_) if polled.iter().any(|it| it.revents().contains(PollFlags::IN)) => {}
            _ => return,
        }

        // SAFETY: `seccomp_notif` contains only integers, so all zeros is a valid value. The kernel requires it to be
        // zeroed.
        let mut call: libc::seccomp_notif = unsafe { std::mem::zeroed() };
        // SAFETY: the ioctl writes one `seccomp_notif`, and `call` has that type.
        if unsafe { libc::ioctl(listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) } != 0 {
            // The calling process was killed, so there is no notification to answer.
            continue;
        }

        let [descriptor, ..] = call.data.args;
        let is_ours = i64::from(call.data.nr) == libc::SYS_sync
            || device_of(format!("/proc/{}/fd/{}", call.pid, descriptor as i32)).is_ok_and(|it| it == device);
        if is_ours {
            on_sync(call.pid);
        }
        let flags = if is_ours { 0 } else { libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32 };
        let mut response = libc::seccomp_notif_resp { id: call.id, val: 0, error: 0, flags };
        // SAFETY: the ioctl reads one `seccomp_notif_resp`, and `response` has that type. The result is ignored,
        // because the ioctl fails harmlessly if the intercepted process has been killed.
        unsafe { libc::ioctl(listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut response) };
    }
}
