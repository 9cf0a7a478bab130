//! Bounds the memory used for zstd decoding by letting only one thread at a time decode frames with a large window.
//! Otherwise a frame of a few kilobytes could make the decoder of every I/O thread use 128 MiB.

use std::sync::{Mutex, MutexGuard, PoisonError};

use zstd::zstd_safe::{find_frame_compressed_size, get_frame_content_size};

use super::Compression;

/// The largest window that zstd uses at compression levels up to 19.
const SMALL_WINDOW_BYTES_MAX: u64 = 8 << 20;
const MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
const SINGLE_SEGMENT: u8 = 1 << 5;

static LARGE_WINDOW: Mutex<()> = Mutex::new(());

/// Takes the global lock if `content` needs a large zstd window. The guard must outlive the decoder.
pub(super) fn reserve(codec: Compression, content: &[u8]) -> Option<MutexGuard<'static, ()>> {
    let is_large = codec == Compression::Zstd && largest_window(content) > SMALL_WINDOW_BYTES_MAX;
    is_large.then(|| LARGE_WINDOW.lock().unwrap_or_else(PoisonError::into_inner))
}

/// The largest window among the frames. Like a decoder, it stops at the first corrupt frame.
fn largest_window(mut frames: &[u8]) -> u64 {
    let mut largest = 0;
    while !frames.is_empty() {
        largest = largest.max(window(frames).unwrap_or(0));
        frames = find_frame_compressed_size(frames)
            .ok()
            .and_then(|size| frames.get(size.max(1)..))
            .unwrap_or_default();
    }
    largest
}

/// The memory that a decoder fills for a frame. See RFC 8878, section 3.1.1.1.
fn window(frame: &[u8]) -> Option<u64> {
    let [descriptor, window, ..] = *frame.strip_prefix(&MAGIC)? else { return None };
    let content_bytes = get_frame_content_size(frame).ok().flatten();
    if descriptor & SINGLE_SEGMENT != 0 {
        return content_bytes;
    }
    let base = 1_u64 << (10 + (window >> 3));
    Some((base + base / 8 * u64::from(window & 7)).min(content_bytes.unwrap_or(u64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_window_is_found_in_any_frame() {
        let small = zstd::bulk::compress(&[0; 1000], 3).unwrap();
        let large = [&MAGIC[..], &[0, 0x88, 1, 0, 0]].concat();
        assert_eq!(largest_window(&small), 1000);
        assert_eq!(largest_window(&[&small[..], &large].concat()), 128 << 20);
        assert_eq!(largest_window(&large[..6]), 128 << 20, "a frame without its end is decoded too");
        assert_eq!(largest_window(b"garbage"), 0);
    }
}
