//! Reuses the memory of large downloads. The allocator returns such memory to the kernel, which then has to
//! clear it again for the next download.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

/// The minimum size of a pooled buffer. The allocator already reuses smaller ones.
const POOLED_BYTES_MIN: usize = 1 << 20;
/// The limit on the memory of unused buffers.
const IDLE_BYTES_MAX: usize = 16 << 20;

/// The unused buffers, the most recently used last.
#[derive(Clone, Debug, Default)]
pub(super) struct BufferPool(Arc<Mutex<Vec<Vec<u8>>>>);

/// A buffer that returns to its pool when dropped.
#[derive(Debug)]
pub(super) struct Buffer {
    content: Vec<u8>,
    pool: BufferPool,
}

impl BufferPool {
    /// An empty buffer whose capacity is `size_bytes`, or at most an eighth more.
    pub(super) fn take(&self, size_bytes: usize) -> Buffer {
        let fitting = size_bytes..=size_bytes.saturating_add(size_bytes / 8);
        let reused = {
            let mut idle = self.0.lock();
            idle.iter().rposition(|buffer| fitting.contains(&buffer.capacity())).map(|at| idle.remove(at))
        };
        // Allocate 1/16 extra, so that the buffer can be reused for a slightly larger download.
        let content = reused.unwrap_or_else(|| Vec::with_capacity(size_bytes + size_bytes / 16));
        Buffer { content, pool: self.clone() }
    }

    /// Frees the buffer that has been unused longest.
    pub(super) fn trim(&self) {
        let mut idle = self.0.lock();
        if !idle.is_empty() {
            idle.remove(0);
        }
    }
}

impl Buffer {
    pub(super) fn extend(&mut self, bytes: &[u8]) {
        self.content.extend_from_slice(bytes);
    }

    pub(super) fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.content
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if self.content.capacity() < POOLED_BYTES_MIN {
            return;
        }
        self.content.clear();
        let mut idle = self.pool.0.lock();
        idle.push(std::mem::take(&mut self.content));
        while idle.iter().map(Vec::capacity).sum::<usize>() > IDLE_BYTES_MAX {
            idle.remove(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_empty_once_its_last_slice_is_dropped() {
        let pool = BufferPool::default();
        let mut buffer = pool.take(2 << 20);
        buffer.extend(b"records");
        let slice = buffer.freeze().slice(..3);
        let address = slice.as_ptr();
        assert!(pool.0.lock().is_empty());
        drop(slice);
        let smaller = pool.take(1 << 20);
        let similar = pool.take((2 << 20) + 1000);
        assert_ne!(smaller.content.as_ptr(), address);
        assert_eq!((similar.content.as_ptr(), similar.as_ref()), (address, &[][..]));
    }

    #[test]
    fn unused_buffers_are_bounded_and_freed_over_time() {
        let pool = BufferPool::default();
        drop([4 << 20; 10].map(|size_bytes| pool.take(size_bytes)));
        drop(pool.take(1000));
        assert_eq!(pool.0.lock().len(), 3);
        (0..4).for_each(|_| pool.trim());
        assert!(pool.0.lock().is_empty());
    }
}
