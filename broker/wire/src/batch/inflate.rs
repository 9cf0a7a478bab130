//! Streams the records of a compressed batch through a window of fixed size.

use std::cell::Cell;
use std::io::{self, Read};

use zstd::zstd_safe::{DCtx, ResetDirective};

use super::snappy::SnappyReader;
use super::walk::Input;
use super::{Compression, CompressionError, lz4};

const WINDOW_BYTES: usize = 16 << 10;
/// The maximum size of a zstd context that is cached for reuse. It fits the default level's 2 MiB window.
const KEPT_CONTEXT_BYTES_MAX: usize = 3 << 20;

thread_local! {
    /// This thread's cached zstd context. It is reused because creating a context costs a fifth as much as decoding a
    /// batch: it executes the CPUID instruction, which traps in a VM.
    static ZSTD_CONTEXT: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
}

/// A size-limited stream of decompressed bytes. An error ends the stream early, so the caller must check `into_error`
/// after reading.
pub(super) struct Inflating<'a> {
    decoder: Box<dyn Read + 'a>,
    window: Vec<u8>,
    /// The unread part of `window`.
    unread: std::ops::Range<usize>,
    inflated_bytes: usize,
    max_bytes: usize,
    error: Option<CompressionError>,
}

/// Calls `read` with the decompressed `content`.
pub(super) fn inflating<T>(
    codec: Compression,
    content: &[u8],
    max_bytes: usize,
    read: impl FnOnce(Inflating<'_>) -> T,
) -> Result<T, CompressionError> {
    let _window = super::zstd_window::reserve(codec, content);
    let kept = (codec == Compression::Zstd).then(|| ZSTD_CONTEXT.take().or_else(DCtx::try_create));
    let Some(mut context) = kept.flatten() else {
        let decoder = decoder(codec, content, max_bytes).map_err(CompressionError::Damaged)?;
        return Ok(read(Inflating::new(decoder, max_bytes)));
    };
    let decoder = zstd::stream::read::Decoder::with_context(content, &mut context);
    let result = read(Inflating::new(Box::new(decoder), max_bytes));
    // Reset the context before caching it, to discard any state from a corrupt or partly read frame.
    if context.sizeof() <= KEPT_CONTEXT_BYTES_MAX && context.reset(ResetDirective::SessionOnly).is_ok() {
        ZSTD_CONTEXT.set(Some(context));
    }
    Ok(result)
}

impl<'a> Inflating<'a> {
    fn new(decoder: Box<dyn Read + 'a>, max_bytes: usize) -> Self {
        Self {
            decoder,
            window: vec![0; WINDOW_BYTES],
            unread: 0..0,
            inflated_bytes: 0,
            max_bytes,
            error: None,
        }
    }

    /// The error that ended the stream early.
    pub(super) fn into_error(self) -> Option<CompressionError> {
        self.error
    }

    #[cold]
    fn refill(&mut self) -> Option<()> {
        let max_bytes = self.max_bytes;
        let error = match self.decoder.read(&mut self.window) {
            Ok(0) => return None,
            Ok(count) if count <= max_bytes - self.inflated_bytes => {
                self.inflated_bytes += count;
                self.unread = 0..count;
                return Some(());
            }
            Ok(_) => CompressionError::TooLarge { max_bytes },
            Err(error) => CompressionError::of(error, max_bytes),
        };
        self.error.get_or_insert(error);
        None
    }
}

impl Input for Inflating<'_> {
    #[inline]
    fn byte(&mut self) -> Option<u8> {
        if self.unread.is_empty() {
            self.refill()?;
        }
        self.window.get(self.unread.next()?).copied()
    }

    #[inline]
    fn skip(&mut self, mut count: usize) -> Option<()> {
        while count > self.unread.len() {
            count -= self.unread.len();
            self.unread = 0..0;
            self.refill()?;
        }
        self.unread.start += count;
        Some(())
    }

    #[inline]
    fn position(&self) -> usize {
        self.inflated_bytes - self.unread.len()
    }
}

pub(super) fn decoder<'a>(
    codec: Compression,
    content: &'a [u8],
    max_bytes: usize,
) -> io::Result<Box<dyn Read + 'a>> {
    Ok(match codec {
        Compression::None => Box::new(content),
        Compression::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(content)),
        Compression::Snappy => Box::new(SnappyReader::new(content, max_bytes)?),
        Compression::Lz4 => Box::new(lz4::decoder(content)?),
        Compression::Zstd => Box::new(zstd::stream::read::Decoder::with_buffer(content)?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zstd_frame_that_was_left_unfinished_does_not_affect_the_next() {
        let plain: Vec<u8> = (0..300_000_u32).map(|number| (number % 251) as u8).collect();
        let frame = Compression::Zstd.compress(&plain).unwrap();
        let read = |content, max_bytes| {
            let bytes = |mut input: Inflating<'_>| Vec::from_iter(std::iter::from_fn(|| input.byte()));
            inflating(Compression::Zstd, content, max_bytes, bytes).unwrap()
        };
        for (content, max_bytes) in
            [(&frame[..frame.len() / 2], usize::MAX), (&frame, 20_000), (b"garbage", 100)]
        {
            assert!(read(content, max_bytes).len() < plain.len());
            assert!(read(&frame, usize::MAX) == plain);
        }
    }
}
