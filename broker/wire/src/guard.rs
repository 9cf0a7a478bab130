//! Memory protection for code that calls kafka-protocol's decoders directly.
//!
//! The decoders of kafka-protocol allocate as many array elements as the peer claims to send. [`crate::request`] does
//! not need this module, because it first checks every length with [`crate::shape`]. Other callers have two
//! protections:
//!
//! - [`Allocator`], the global allocator of every program that links this crate, reserves only address space for a
//!   huge allocation, so memory is used only as it is written. The reservation can still fail
//!   under `RLIMIT_AS` and with `vm.overcommit_memory=2`.
//! - [`Metered`] stops the decoding of a message that has more fields than any real client sends.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ptr;

use bytes::{Buf, Bytes};
use kafka_protocol::protocol::buf::ByteBuf;
use rustix::mm::{MapFlags, ProtFlags, mmap_anonymous, munmap};

/// Allocations of this size or more use `MAP_NORESERVE`. Frames and ordinary buffers are smaller.
const HUGE_BYTES: usize = 256 << 20;

/// The system allocator, except that huge allocations reserve only address space.
#[derive(Debug)]
pub struct Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// Limits glibc's malloc arenas to one per CPU. Call this before any thread is spawned.
///
/// By default, glibc creates up to eight arenas per CPU, and arenas do not share free memory. With that default, a
/// loaded broker uses up to twice the memory and is no faster.
pub fn share_heaps() {
    #[cfg(target_env = "gnu")]
    {
        let processors = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        // SAFETY: `mallopt` takes only integers and does its own locking. It fails only for an unknown
        // parameter.
        let _ = unsafe { libc::mallopt(libc::M_ARENA_MAX, processors.try_into().unwrap_or(i32::MAX)) };
    }
}

/// Makes glibc return freed buffers of 2 MiB or more to the kernel, at the cost of page faults for each new one.
///
/// By default it raises that size up to 32 MiB, and each arena then keeps the memory of its largest requests.
pub fn return_large_buffers() {
    #[cfg(target_env = "gnu")]
    for (parameter, bytes) in [(libc::M_MMAP_THRESHOLD, 2 << 20), (libc::M_TRIM_THRESHOLD, 4 << 20)] {
        // SAFETY: as in `share_heaps`.
        let _ = unsafe { libc::mallopt(parameter, bytes) };
    }
}

fn is_huge(layout: Layout) -> bool {
    // `mmap` guarantees only page alignment, so leave any allocation with a stricter alignment to the system
    // allocator.
    layout.size() >= HUGE_BYTES && layout.align() <= 4096
}

// SAFETY: each allocation is handled either by `System` or by `mmap` and `munmap`. The choice depends only on
// the layout, which the caller keeps the same for one allocation.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if !is_huge(layout) {
            // SAFETY: `System` has the same contract as this method.
            return unsafe { System.alloc(layout) };
        }
        let access = ProtFlags::READ | ProtFlags::WRITE;
        let flags = MapFlags::PRIVATE | MapFlags::NORESERVE;
        // SAFETY: a new anonymous mapping, at an address that the kernel chooses, touches no memory in use.
        let mapped = unsafe { mmap_anonymous(ptr::null_mut(), layout.size(), access, flags) };
        mapped.map_or(ptr::null_mut(), <*mut _>::cast)
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        if is_huge(layout) {
            // SAFETY: `alloc` mapped exactly this range, and the caller no longer uses it.
            let _ = unsafe { munmap(memory.cast(), layout.size()) };
        } else {
            // SAFETY: `System` allocated `memory` with this layout.
            unsafe { System.dealloc(memory, layout) }
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if is_huge(layout) {
            // SAFETY: `alloc` has the same contract, and a new anonymous mapping is zeroed.
            unsafe { self.alloc(layout) }
        } else {
            // SAFETY: `System` has the same contract as this method.
            unsafe { System.alloc_zeroed(layout) }
        }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that `size`, rounded up to the alignment, does not overflow `isize`. The
        // alignment comes from a valid layout.
        let wanted = unsafe { Layout::from_size_align_unchecked(size, layout.align()) };
        if !is_huge(layout) && !is_huge(wanted) {
            // SAFETY: `System` allocated `memory` with this layout, and has the same contract as this method.
            return unsafe { System.realloc(memory, layout, size) };
        }
        // SAFETY: `wanted` is valid and not empty, as the caller promises.
        let moved = unsafe { self.alloc(wanted) };
        if !moved.is_null() {
            // SAFETY: `memory` and `moved` are both valid for the smaller of their two sizes, and separate
            // allocations never overlap.
            unsafe { ptr::copy_nonoverlapping(memory, moved, layout.size().min(size)) };
            // SAFETY: `memory` was allocated with `layout`, and is no longer used now that its content has been
            // copied.
            unsafe { self.dealloc(memory, layout) };
        }
        moved
    }
}

/// The maximum number of fields that one message may have. For comparison, a Fetch request for 100,000 partitions has
/// about a million fields.
const FIELDS_MAX: u32 = 4_000_000;

/// A buffer that reports end of input once too many fields have been read.
#[derive(Debug)]
pub struct Metered {
    bytes: Bytes,
    fields_left: u32,
}

impl Metered {
    /// Wraps untrusted bytes.
    #[must_use]
    pub fn new(bytes: Bytes) -> Self {
        Self { bytes, fields_left: FIELDS_MAX }
    }
}

impl Buf for Metered {
    fn remaining(&self) -> usize {
        if self.fields_left == 0 { 0 } else { self.bytes.remaining() }
    }

    fn chunk(&self) -> &[u8] {
        if self.fields_left == 0 { &[] } else { self.bytes.chunk() }
    }

    fn advance(&mut self, count: usize) {
        self.fields_left = self.fields_left.saturating_sub(1);
        self.bytes.advance(count);
    }
}

impl ByteBuf for Metered {
    fn peek_bytes(&mut self, range: std::ops::Range<usize>) -> Bytes {
        self.bytes.slice(range)
    }

    fn get_bytes(&mut self, size: usize) -> Bytes {
        self.fields_left = self.fields_left.saturating_sub(1);
        self.bytes.split_to(size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_huge_allocation_needs_no_memory_until_written() {
        let mut many: Vec<[u64; 16]> = Vec::with_capacity(1 << 30);
        many.extend([[7; 16]; 1000]);
        assert_eq!(many[999][15], 7);
        many.shrink_to_fit();
        assert_eq!(many[999][15], 7);
    }

    #[test]
    fn realloc_keeps_content_across_the_huge_threshold() {
        let mut bytes: Vec<u8> = Vec::with_capacity(1000);
        bytes.extend([1, 2, 3]);
        bytes.reserve(HUGE_BYTES);
        assert_eq!(bytes, [1, 2, 3]);
        bytes.shrink_to_fit();
        assert_eq!(bytes, [1, 2, 3]);
    }
}
