//! The zigzag varints of the record format.

use bytes::{Buf, BufMut};

pub(super) fn put(buffer: &mut impl BufMut, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest >= 0x80 {
        buffer.put_u8(rest as u8 | 0x80);
        rest >>= 7;
    }
    buffer.put_u8(rest as u8);
}

/// The number of bytes that [`put`] writes for `value`.
pub(super) const fn size_bytes(value: i64) -> usize {
    let zigzag = ((value << 1) ^ (value >> 63)) as u64;
    (64 - (zigzag | 1).leading_zeros() as usize).div_ceil(7)
}

/// Consumes a varint; `None` if it is truncated or longer than ten bytes.
pub(super) fn take(buffer: &mut impl Buf) -> Option<i64> {
    decode(|| buffer.try_get_u8().ok())
}

/// As [`take`], from any source of bytes.
pub(super) fn decode(mut next_byte: impl FnMut() -> Option<u8>) -> Option<i64> {
    let mut value = 0_u64;
    for shift in (0..64).step_by(7) {
        let byte = next_byte()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some((value >> 1) as i64 ^ -((value & 1) as i64));
        }
    }
    None
}

/// Takes a value that must fit 32 bits, such as a length.
pub(super) fn take_i32(buffer: &mut impl Buf) -> Option<i32> {
    take(buffer)?.try_into().ok()
}
