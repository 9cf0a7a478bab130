//! Threads and futexes, on which every lock, channel and thread pool of the broker is built.

use std::ffi::c_void;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI32, AtomicU32, Ordering};

use libc::{c_int, c_long, pthread_attr_t, pthread_t};

use super::arguments::{Pointer, returned};
use super::clock::deadline_ms;
use crate::os::threads::{self, Caller, Wait};
use crate::os::{self, Object};

type Start = unsafe extern "C" fn(*mut c_void) -> *mut c_void;
type Arguments = [c_long; 6];

/// glibc runs the destructors of thread-specific values in this many rounds.
const DESTRUCTOR_ROUNDS: usize = 4;

/// The real id of a thread that has had its last turn and may still be exiting, or 0.
static EXITING: AtomicI32 = AtomicI32::new(0);

struct NewThread {
    thread: Caller,
    main: Box<dyn FnOnce()>,
}

pub(crate) fn real_futex(word: &AtomicU32, operation: c_int, value: u32) {
    let arguments =
        [word.as_ptr() as c_long, (operation | libc::FUTEX_PRIVATE_FLAG).into(), value.into(), 0, 0, 0];
    // SAFETY: the word outlives the call, which has no other pointer.
    unsafe { real_syscall(libc::SYS_futex, arguments) };
}

/// Waits until the thread that ended last has really exited. Only then does the C library reuse its stack. Maps are
/// keyed by addresses in stacks, so a late exit would move later allocations.
pub(crate) fn await_real_exit() {
    let thread = EXITING.swap(0, Ordering::Relaxed);
    if thread == 0 {
        return;
    }
    // SAFETY: the call has no arguments.
    let process = unsafe { real_syscall(libc::SYS_getpid, [0; 6]) };
    let pause = libc::timespec { tv_sec: 0, tv_nsec: 50_000 };
    let sleep = [libc::CLOCK_MONOTONIC.into(), 0, &raw const pause as c_long, 0, 0, 0];
    // SAFETY: signal 0 only tests whether the thread exists.
    while unsafe { real_syscall(libc::SYS_tgkill, [process, thread.into(), 0, 0, 0, 0]) } == 0 {
        // SAFETY: `pause` outlives the call, which has no other pointer.
        unsafe { real_syscall(libc::SYS_clock_nanosleep, sleep) };
    }
}

unsafe fn real_syscall(number: c_long, [a, b, c, d, e, f]: Arguments) -> c_long {
    let real = real!(syscall: fn(c_long, c_long, c_long, c_long, c_long, c_long, c_long) -> c_long);
    // SAFETY: the caller passes valid arguments for the call.
    unsafe { real(number, a, b, c, d, e, f) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(
    number: c_long,
    a: c_long,
    b: c_long,
    c: c_long,
    d: c_long,
    e: c_long,
    f: c_long,
) -> c_long {
    let arguments = [a, b, c, d, e, f];
    if number == libc::SYS_getrandom && super::random::fill(Pointer::from_register(a).slice_mut(b as usize)) {
        return b;
    }
    if threads::current().is_none() || number == libc::SYS_gettid {
        // SAFETY: the arguments are those of a caller of the real function.
        return unsafe { real_syscall(number, arguments) };
    }
    returned(match number {
        libc::SYS_futex => futex(arguments),
        libc::SYS_pidfd_open => {
            os::with(|kernel| kernel.install(Object::Process(super::process::from_pid(a as i32))))
                .map(Into::into)
        }
        // Callers have a fallback for kernels without the other calls that they make this way.
        _ => Err(libc::ENOSYS),
    })
}

fn futex([word, operation, value, timeout, ..]: Arguments) -> os::Result<c_long> {
    let wait = Wait::Futex(word as usize);
    match operation as c_int & !libc::FUTEX_PRIVATE_FLAG {
        operation @ (libc::FUTEX_WAIT | libc::FUTEX_WAIT_BITSET) => {
            if Pointer::<u32>::from_register(word).get() != Some(value as u32) {
                return Err(libc::EAGAIN);
            }
            let timeout = Pointer::from_register(timeout).get();
            let deadline_ms = timeout.map(|time| deadline_ms(time, operation == libc::FUTEX_WAIT_BITSET));
            if threads::block(Some(wait), deadline_ms) { Ok(0) } else { Err(libc::ETIMEDOUT) }
        }
        libc::FUTEX_WAKE => {
            let woken = os::with(|kernel| kernel.scheduler.wake(wait, value as u32 as usize));
            threads::preempt();
            Ok(woken as c_long)
        }
        _ => Err(libc::ENOSYS),
    }
}

/// Starts the main thread of a simulated process.
pub(crate) fn spawn_thread(thread: Caller, main: impl FnOnce() + Send + 'static) {
    start(NewThread { thread, main: Box::new(main) }, std::ptr::null());
}

fn start(new: NewThread, attributes: *const pthread_attr_t) -> pthread_t {
    let real = real!(pthread_create: fn(*mut pthread_t, *const pthread_attr_t, Start, *mut c_void) -> c_int);
    let mut handle = 0;
    // SAFETY: the attributes are null or a caller's, and `run` takes over the box.
    let error = unsafe { real(&raw mut handle, attributes, run, Box::into_raw(Box::new(new)).cast()) };
    assert_eq!(error, 0, "a thread cannot be started");
    handle
}

unsafe extern "C" fn run(new: *mut c_void) -> *mut c_void {
    // SAFETY: `start` has passed this box.
    let new = unsafe { Box::from_raw(new.cast::<NewThread>()) };
    threads::begin(new.thread);
    end_after_destructors(std::ptr::without_provenance_mut(DESTRUCTOR_ROUNDS));
    (new.main)();
    std::ptr::null_mut()
}

/// Keeps the thread simulated while the destructors of its thread-local values run, since they may take locks.
extern "C" fn end_after_destructors(rounds_left: *mut c_void) {
    static KEY: OnceLock<libc::pthread_key_t> = OnceLock::new();

    extern "C" fn next_round(rounds_left: *mut c_void) {
        if rounds_left.addr() == 1 {
            // SAFETY: the call has no arguments.
            EXITING.store(unsafe { real_syscall(libc::SYS_gettid, [0; 6]) } as i32, Ordering::Relaxed);
            threads::end()
        } else {
            end_after_destructors(rounds_left.wrapping_byte_sub(1))
        }
    }

    let key = *KEY.get_or_init(|| {
        let mut key = 0;
        // SAFETY: `key` outlives the call.
        assert_eq!(unsafe { libc::pthread_key_create(&raw mut key, Some(next_round)) }, 0);
        key
    });
    // SAFETY: the key exists, and its value is only a number.
    assert_eq!(unsafe { libc::pthread_setspecific(key, rounds_left) }, 0);
}

replace! {
    fn [pthread_create](handle: Pointer<pthread_t>, attributes: *const pthread_attr_t, main: Start, argument: *mut c_void) -> c_int {
        let thread = os::with(|kernel| kernel.add_thread(threads::caller().process));
        // SAFETY: the caller has passed this function and argument for a new thread.
        let main = Box::new(move || _ = unsafe { main(argument) });
        let started = start(NewThread { thread, main }, attributes);
        os::with(|kernel| kernel.scheduler.set_handle(thread.thread, started));
        handle.set(started);
        Ok(0)
    }

    fn [pthread_join](handle: pthread_t, result: *mut *mut c_void) -> c_int {
        threads::join(handle);
        let real = real!(pthread_join: fn(pthread_t, *mut *mut c_void) -> c_int);
        // SAFETY: the arguments are those of a caller of the real function.
        Ok(unsafe { real(handle, result) })
    }

    fn [sched_yield]() -> c_int {
        threads::sleep(0);
        Ok(0)
    }
}
