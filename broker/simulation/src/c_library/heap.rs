//! Gives a run's allocations the same addresses each time.
//!
//! Addresses can decide an order. `parking_lot`, for one, queues the threads that wait for a lock by the hash of its
//! address. `calloc` is left to the C library, which uses it for threads outside of their turns.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const START: usize = 0x2000_0000_0000;
const SIZE_BYTES: usize = 1 << 35;
/// The alignment of `malloc`. Each block follows a header of this size, which holds the block's size.
const UNIT_BYTES: usize = 16;
/// A block whose size is a multiple of this is aligned to it.
const LINE_BYTES: usize = 128;
/// Larger allocations are buffers, and come from the C library.
const BLOCK_BYTES_MAX: usize = 1 << 14;

static NEXT: AtomicUsize = AtomicUsize::new(START);
/// For each size, the first free block. A free block begins with the address of the next one.
static FREE: [AtomicUsize; BLOCK_BYTES_MAX / UNIT_BYTES + 1] = [const { AtomicUsize::new(0) }; _];

thread_local! {
    /// Whether this thread takes turns with the others that use the heap, so that only one of them runs at a time.
    static TAKES_TURNS: Cell<bool> = const { Cell::new(false) };
}

unsafe extern "C" {
    safe fn __libc_malloc(size_bytes: usize) -> *mut c_void;
    safe fn __libc_memalign(alignment: usize, size_bytes: usize) -> *mut c_void;
    fn __libc_realloc(block: *mut c_void, size_bytes: usize) -> *mut c_void;
    fn __libc_free(block: *mut c_void);
}

/// Reserves the addresses. It must be called before any thread [takes turns](set_takes_turns).
pub(crate) fn reserve() -> std::io::Result<()> {
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE | libc::MAP_FIXED_NOREPLACE;
    let wanted = std::ptr::without_provenance_mut(START);
    // SAFETY: the call replaces no existing mapping.
    let mapped = unsafe { libc::mmap(wanted, SIZE_BYTES, libc::PROT_READ | libc::PROT_WRITE, flags, -1, 0) };
    if mapped.expose_provenance() == START { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}

/// Sets whether the calling thread uses the heap, and returns the earlier setting.
pub(crate) fn set_takes_turns(takes_turns: bool) -> bool {
    TAKES_TURNS.replace(takes_turns)
}

/// The word at an address of the heap.
fn word(address: usize) -> &'static AtomicUsize {
    // SAFETY: callers pass the address of a header or of a free block. It is mapped and aligned, and no one else's.
    unsafe { AtomicUsize::from_ptr(std::ptr::with_exposed_provenance_mut(address)) }
}

fn take(size_bytes: usize, alignment: usize) -> Option<*mut c_void> {
    if !TAKES_TURNS.get() || size_bytes > BLOCK_BYTES_MAX || alignment > LINE_BYTES {
        return None;
    }
    let size_bytes =
        size_bytes.max(1).next_multiple_of(if alignment > UNIT_BYTES { LINE_BYTES } else { UNIT_BYTES });
    let free = &FREE[size_bytes / UNIT_BYTES];
    let mut address = free.load(Relaxed);
    if address == 0 {
        let alignment = if size_bytes.is_multiple_of(LINE_BYTES) { LINE_BYTES } else { UNIT_BYTES };
        address = (NEXT.load(Relaxed) + UNIT_BYTES).next_multiple_of(alignment);
        if address + size_bytes > START + SIZE_BYTES {
            return None;
        }
        NEXT.store(address + size_bytes, Relaxed);
        word(address - UNIT_BYTES).store(size_bytes, Relaxed);
    } else {
        free.store(word(address).load(Relaxed), Relaxed);
    }
    Some(std::ptr::with_exposed_provenance_mut(address))
}

/// The size of a block, if it is from this heap.
fn size_of_own(block: *mut c_void) -> Option<usize> {
    (START..START + SIZE_BYTES).contains(&block.addr()).then(|| word(block.addr() - UNIT_BYTES).load(Relaxed))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn malloc(size_bytes: usize) -> *mut c_void {
    take(size_bytes, UNIT_BYTES).unwrap_or_else(|| __libc_malloc(size_bytes))
}

#[unsafe(no_mangle)]
extern "C" fn posix_memalign(block: &mut *mut c_void, alignment: usize, size_bytes: usize) -> c_int {
    *block = take(size_bytes, alignment).unwrap_or_else(|| __libc_memalign(alignment, size_bytes));
    if block.is_null() { libc::ENOMEM } else { 0 }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn realloc(block: *mut c_void, size_bytes: usize) -> *mut c_void {
    let Some(old_bytes) = size_of_own(block) else {
        // SAFETY: the block is null or the C library's.
        return unsafe { __libc_realloc(block, size_bytes) };
    };
    // SAFETY: it has no preconditions.
    let new = unsafe { malloc(size_bytes) };
    if !new.is_null() {
        // SAFETY: both blocks have that many bytes.
        unsafe { std::ptr::copy_nonoverlapping(block.cast::<u8>(), new.cast(), old_bytes.min(size_bytes)) };
        // SAFETY: the caller gives up the old block.
        unsafe { free(block) };
    }
    new
}

#[unsafe(no_mangle)]
unsafe extern "C" fn free(block: *mut c_void) {
    match size_of_own(block) {
        // SAFETY: the block is null or the C library's.
        None => unsafe { __libc_free(block) },
        Some(size_bytes) if TAKES_TURNS.get() => {
            let next = FREE[size_bytes / UNIT_BYTES].swap(block.addr(), Relaxed);
            word(block.addr()).store(next, Relaxed);
        }
        // Outside its turn, a thread cannot touch the lists. The block is not used again.
        Some(_) => {}
    }
}
