//! Compresses with zstd in a bounded amount of memory. Left alone, the highest levels take hundreds of MiB on each
//! thread, because they size their tables for an endless input.

use std::io::{self, Read, Write};

use zstd::stream::write::Encoder;
use zstd::zstd_safe::{CCtx, CParameter};

/// Higher levels search more thoroughly, but keep this level's window and tables.
const LARGEST_TABLES_LEVEL: i32 = 8;
const LARGEST_TABLES: [CParameter; 3] =
    [CParameter::WindowLog(21), CParameter::ChainLog(19), CParameter::HashLog(20)];

pub(super) fn compress(input: impl Read, level: i32, output: impl Write) -> io::Result<()> {
    let mut context = CCtx::try_create().ok_or(io::ErrorKind::OutOfMemory)?;
    compress_in(&mut context, input, level, output)
}

fn compress_in(
    context: &mut CCtx<'static>,
    mut input: impl Read,
    level: i32,
    output: impl Write,
) -> io::Result<()> {
    let mut encoder = Encoder::with_context(output, context);
    encoder.set_parameter(CParameter::CompressionLevel(level))?;
    if level > LARGEST_TABLES_LEVEL {
        for parameter in LARGEST_TABLES {
            encoder.set_parameter(parameter)?;
        }
    }
    io::copy(&mut input, &mut encoder)?;
    encoder.finish().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_level_takes_at_most_ten_mib() {
        let content = b"record".repeat(40_000);
        for level in [-131_072].into_iter().chain(-1..=22) {
            let mut context = CCtx::create();
            let mut compressed = Vec::new();
            compress_in(&mut context, &content[..], level, &mut compressed).unwrap();
            assert!(context.sizeof() <= 10 << 20, "level {level} takes {} bytes", context.sizeof());
            assert_eq!(zstd::decode_all(&compressed[..]).unwrap(), content);
        }
    }
}
