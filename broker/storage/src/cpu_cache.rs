//! Deprecated hints to the CPU's cache. They do nothing.

use std::ops::DerefMut;
use std::pin::Pin;
use std::sync::Arc;

/// Does nothing.
#[deprecated(note = "it has no effect")]
pub const fn prefetch<T: ?Sized>(_value: &T) {}

/// Does nothing.
#[deprecated(note = "it has no effect")]
pub const fn prefetch_shared<T: ?Sized>(_value: &Arc<T>) {}

/// Returns `work`.
#[deprecated(note = "it has no effect")]
pub fn prefetched<P>(work: Pin<P>) -> impl Future<Output = <P::Target as Future>::Output> + Unpin
where
    P: DerefMut<Target: Future> + Unpin,
{
    work
}
