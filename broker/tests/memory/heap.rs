//! Counts the heap of this process. `wire` has the global allocator, so this wraps the C library's functions.

use std::ffi::{c_int, c_void};
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicIsize};

static IS_COUNTING: AtomicBool = AtomicBool::new(false);
static BYTES: AtomicIsize = AtomicIsize::new(0);
static PEAK_BYTES: AtomicIsize = AtomicIsize::new(0);

unsafe extern "C" {
    safe fn __libc_malloc(size: usize) -> *mut c_void;
    safe fn __libc_calloc(count: usize, size: usize) -> *mut c_void;
    safe fn __libc_memalign(alignment: usize, size: usize) -> *mut c_void;
    fn __libc_realloc(memory: *mut c_void, size: usize) -> *mut c_void;
    fn __libc_free(memory: *mut c_void);
}

/// Under `cargo test`, other tests share the heap. This then runs the calling test in a process of its own, asserts
/// that it passes, and returns true.
pub(super) fn has_run_alone() -> bool {
    const IS_ALONE: &str = "HEAP_TEST_IS_ALONE";
    if ["NEXTEST", IS_ALONE].iter().any(|name| std::env::var_os(name).is_some()) {
        return false;
    }
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["--exact", std::thread::current().name().unwrap(), "--include-ignored"]).env(IS_ALONE, "1");
    let output = String::from_utf8(test.output().unwrap().stdout).unwrap();
    assert!(output.contains("ok. 1 passed"), "{output}");
    true
}

/// The most that the heap held during `work`, beyond what it holds before and after.
pub(super) async fn peak_bytes(work: impl Future<Output = ()>) -> usize {
    BYTES.store(0, Relaxed);
    PEAK_BYTES.store(0, Relaxed);
    IS_COUNTING.store(true, Relaxed);
    work.await;
    IS_COUNTING.store(false, Relaxed);
    usize::try_from(PEAK_BYTES.load(Relaxed) - BYTES.load(Relaxed).max(0)).unwrap_or(0)
}

/// Adds or subtracts `memory`, which is null or a live allocation.
fn count(memory: *mut c_void, sign: isize) -> *mut c_void {
    if IS_COUNTING.load(Relaxed) {
        // SAFETY: Every caller passes null or a live allocation of the C library.
        let change = sign * unsafe { libc::malloc_usable_size(memory) }.cast_signed();
        PEAK_BYTES.fetch_max(BYTES.fetch_add(change, Relaxed) + change, Relaxed);
    }
    memory
}

// SAFETY: This and the following functions have the signatures and the behaviour of those that they replace.
#[unsafe(no_mangle)]
unsafe extern "C" fn malloc(size: usize) -> *mut c_void {
    count(__libc_malloc(size), 1)
}

#[unsafe(no_mangle)]
extern "C" fn calloc(items: usize, size: usize) -> *mut c_void {
    count(__libc_calloc(items, size), 1)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn posix_memalign(result: *mut *mut c_void, alignment: usize, size: usize) -> c_int {
    let memory = count(__libc_memalign(alignment, size), 1);
    // SAFETY: The caller passes a place for the result.
    unsafe { result.write(memory) };
    if memory.is_null() { libc::ENOMEM } else { 0 }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn realloc(memory: *mut c_void, size: usize) -> *mut c_void {
    // SAFETY: The caller has the obligations of `realloc`.
    count(unsafe { __libc_realloc(count(memory, -1), size) }, 1)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn free(memory: *mut c_void) {
    // SAFETY: The caller has the obligations of `free`.
    unsafe { __libc_free(count(memory, -1)) }
}
