//! Compact storage for long histories.

use std::time::Duration;

use crate::protocol::Reader;

/// A compact table of integers. Each value is stored as a varint delta from the same column in the previous row,
/// which usually takes one byte.
pub(super) struct Packed<const COLUMNS: usize> {
    bytes: Vec<u8>,
    last: [i64; COLUMNS],
    rows: usize,
}

impl<const COLUMNS: usize> Default for Packed<COLUMNS> {
    fn default() -> Self {
        Self { bytes: Vec::new(), last: [0; COLUMNS], rows: 0 }
    }
}

impl<const COLUMNS: usize> Packed<COLUMNS> {
    pub(super) fn push(&mut self, row: [i64; COLUMNS]) {
        for (value, last) in row.into_iter().zip(self.last) {
            let difference = value.wrapping_sub(last);
            let mut zigzag = (difference << 1 ^ difference >> 63).cast_unsigned();
            while zigzag >= 0x80 {
                self.bytes.push(zigzag as u8 | 0x80);
                zigzag >>= 7;
            }
            self.bytes.push(zigzag as u8);
        }
        self.last = row;
        self.rows += 1;
    }

    pub(super) const fn len(&self) -> usize {
        self.rows
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = [i64; COLUMNS]> {
        let mut reader = Reader(&self.bytes);
        let mut row = [0_i64; COLUMNS];
        (0..self.rows).map_while(move |_| {
            for value in &mut row {
                *value = value.wrapping_add(reader.zigzag().ok()?);
            }
            Some(row)
        })
    }
}

/// Converts a time to a column value, in microseconds.
pub(super) fn to_column(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(i64::MAX)
}

pub(super) const fn to_time(column: i64) -> Duration {
    Duration::from_micros(column.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_rows_are_read_back() {
        let rows = [[0, -1], [i64::MAX, i64::MIN], [i64::MIN, 64], [127, 128]];
        let mut packed = Packed::default();
        rows.into_iter().for_each(|row| packed.push(row));
        assert_eq!(packed.iter().collect::<Vec<_>>(), rows);
    }

    #[test]
    fn a_small_difference_takes_one_byte() {
        let mut packed = Packed::default();
        (0..1_000).for_each(|row| packed.push([7, row, row * 50]));
        assert_eq!(packed.bytes.len(), 3_000);
    }
}
