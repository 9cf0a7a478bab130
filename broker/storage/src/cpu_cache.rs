//! Prefetches memory into the CPU's cache.
//!
//! With hundreds of connections and partitions, their state leaves the cache between two requests. A small request
//! then spends much of its time on cache misses, one after another. Prefetching lets them overlap.

use std::future::poll_fn;
use std::ops::DerefMut;
use std::pin::Pin;
use std::sync::Arc;

const LINE_BYTES: usize = 64;
/// The limit for one value. The CPU detects a sequential read of anything longer by itself.
const BYTES_MAX: usize = 8 << 10;

/// Starts loading `value`, without following its pointers. It does nothing on CPUs other than x86-64.
#[inline]
pub fn prefetch<T: ?Sized>(value: &T) {
    prefetch_range(std::ptr::from_ref(value).cast(), size_of_val(value));
}

/// Like [`prefetch`], and includes the reference counts, which precede the value.
#[inline]
pub fn prefetch_shared<T: ?Sized>(value: &Arc<T>) {
    const COUNTS_BYTES: usize = 2 * size_of::<usize>();
    let start = Arc::as_ptr(value).cast::<i8>().wrapping_sub(COUNTS_BYTES);
    prefetch_range(start, COUNTS_BYTES + size_of_val::<T>(value));
}

/// Polls `work`, and prefetches its state before each poll.
pub fn prefetched<P>(mut work: Pin<P>) -> impl Future<Output = <P::Target as Future>::Output> + Unpin
where
    P: DerefMut<Target: Future> + Unpin,
{
    poll_fn(move |context| {
        prefetch(&*work);
        work.as_mut().poll(context)
    })
}

#[inline]
fn prefetch_range(start: *const i8, bytes: usize) {
    for offset in (0..start.addr() % LINE_BYTES + bytes.min(BYTES_MAX)).step_by(LINE_BYTES) {
        prefetch_line(start.wrapping_add(offset));
    }
}

#[cfg(target_arch = "x86_64")]
#[inline]
fn prefetch_line(address: *const i8) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: every x86-64 CPU has SSE. A prefetch is a hint that cannot fault, whatever the address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address) }
}

#[cfg(not(target_arch = "x86_64"))]
fn prefetch_line(_address: *const i8) {}
