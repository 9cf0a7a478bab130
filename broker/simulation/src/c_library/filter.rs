//! Keeps a run away from the real system, with a seccomp filter.

use libc::{c_int, c_long, sock_filter};

/// Memory, real threads, the watchdog's clock, and the run's output.
const ALLOWED: &[c_long] = &[
    libc::SYS_futex,
    libc::SYS_brk,
    libc::SYS_mmap,
    libc::SYS_munmap,
    libc::SYS_mremap,
    libc::SYS_mprotect,
    libc::SYS_madvise,
    libc::SYS_clone,
    libc::SYS_clone3,
    libc::SYS_rseq,
    libc::SYS_set_robust_list,
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_sigaltstack,
    libc::SYS_sched_getaffinity,
    libc::SYS_sched_yield,
    libc::SYS_prctl,
    libc::SYS_getpid,
    libc::SYS_gettid,
    libc::SYS_tgkill,
    libc::SYS_clock_gettime,
    libc::SYS_clock_nanosleep,
    libc::SYS_restart_syscall,
    libc::SYS_write,
    libc::SYS_exit,
    libc::SYS_exit_group,
];

/// From now on, any other real system call of this thread, or of one that it starts, ends the process.
pub(crate) fn forbid_real_system_calls() {
    let instruction = |code: u32, jt: u8, k: u32| sock_filter { code: code as u16, jt, jf: 0, k };
    // The number of the call is the first word of its description.
    let mut program = vec![instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0)];
    for (index, number) in ALLOWED.iter().enumerate() {
        program.push(instruction(
            libc::BPF_JMP | libc::BPF_JEQ,
            (ALLOWED.len() - index) as u8,
            *number as u32,
        ));
    }
    program.push(instruction(libc::BPF_RET, 0, libc::SECCOMP_RET_TRAP));
    program.push(instruction(libc::BPF_RET, 0, libc::SECCOMP_RET_ALLOW));
    let program = libc::sock_fprog { len: program.len() as u16, filter: program.as_mut_ptr() };

    // SAFETY: the structure consists of integers and a pointer that may be null.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    (action.sa_sigaction, action.sa_flags) = (report as *const () as usize, libc::SA_SIGINFO);
    // SAFETY: `report` has the signature that SA_SIGINFO asks for.
    assert_eq!(unsafe { libc::sigaction(libc::SIGSYS, &raw const action, std::ptr::null_mut()) }, 0);
    rustix::thread::set_no_new_privs(true).expect("privileges can be given up");
    // SAFETY: the program outlives the call, which copies it.
    let installed =
        unsafe { libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &raw const program) };
    assert_eq!(installed, 0);
}

/// The start of Linux's `siginfo_t` for SIGSYS.
#[repr(C)]
struct Trap {
    header: [c_int; 3],
    address: usize,
    number: c_int,
}

extern "C" fn report(_signal: c_int, trap: &Trap) {
    crate::os::threads::leave();
    eprintln!("system call {} is not simulated: replace its function in c_library", trap.number);
    // SAFETY: it has no preconditions.
    unsafe { libc::_exit(3) }
}
