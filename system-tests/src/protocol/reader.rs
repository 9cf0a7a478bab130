//! Bounds-checked reading of Kafka's primitive types.

use anyhow::{Context as _, bail};

pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn take(&mut self, length: usize) -> anyhow::Result<&'a [u8]> {
        self.0.split_off(..length).context("the data ends within a value")
    }

    /// Reads a signed big-endian integer of `width` bytes.
    pub(crate) fn int(&mut self, width: usize) -> anyhow::Result<i64> {
        let unsigned = self.take(width)?.iter().fold(0, |value, byte| value << 8 | i64::from(*byte));
        let unused_bits = 64 - 8 * width;
        Ok(unsigned << unused_bits >> unused_bits)
    }

    pub(super) fn varint(&mut self) -> anyhow::Result<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.int(1)? as u64;
            value |= (byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        bail!("a varint is longer than 10 bytes")
    }

    pub(crate) fn zigzag(&mut self) -> anyhow::Result<i64> {
        self.varint().map(|value| (value >> 1) as i64 ^ -((value & 1) as i64))
    }
}
