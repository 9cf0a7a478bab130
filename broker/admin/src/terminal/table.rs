//! Tables with aligned columns.

use std::fmt;

use unicode_width::UnicodeWidthStr as _;

use super::printable;

/// The spaces between two columns.
const GAP: usize = 2;
/// The maximum column width. A wider cell pushes the rest of its row to the right.
const COLUMN_WIDTH_MAX: usize = 80;

/// A table of `N` columns. Control characters in its cells are escaped.
#[derive(Clone, Debug)]
pub struct Table<const N: usize> {
    rows: Vec<[String; N]>,
}

impl<const N: usize> Table<N> {
    /// A table with these headings.
    pub fn new(headings: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> Self {
        let rows = rows.into_iter().map(|row| row.map(|cell| printable(&cell).into_owned()));
        Self { rows: std::iter::once(headings.map(str::to_owned)).chain(rows).collect() }
    }
}

impl<const N: usize> fmt::Display for Table<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut widths = [0; N];
        for row in &self.rows {
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = cell.width().min(COLUMN_WIDTH_MAX).max(*width);
            }
        }

        for row in &self.rows {
            let padded = row.iter().zip(widths).map(|(cell, width)| {
                format!("{cell}{}", " ".repeat(width.saturating_sub(cell.width()) + GAP))
            });
            writeln!(f, "{}", padded.collect::<String>().trim_end_matches(' '))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_align_by_display_width() {
        let rows = [["日本語", "1"], ["a\nb", ""]].map(|row| row.map(str::to_owned));
        assert_eq!(Table::new(["NAME", "N"], rows).to_string(), "NAME    N\n日本語  1\na\\nb\n");
    }
}
