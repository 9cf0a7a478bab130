//! Human-readable sizes.

use std::fmt;
use std::str::FromStr;

/// A number of bytes: `4096`, `512KiB`, `64Mi`, `1.5 GiB`, `10G`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Size(pub u64);

/// The units for display, the largest first.
const UNITS: [(&str, u64); 5] =
    [("PiB", 1 << 50), ("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];

/// An invalid size.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(transparent)]
pub struct SizeError(units::Error);

impl FromStr for Size {
    type Err = SizeError;

    fn from_str(text: &str) -> Result<Self, SizeError> {
        units::size(text).map(Self).map_err(SizeError)
    }
}

impl fmt::Display for Size {
    /// Uses the largest unit that fits, with at most one decimal.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, factor) = UNITS.iter().find(|(_, factor)| self.0 >= *factor).unwrap_or(&("B", 1));
        let text = if self.0.is_multiple_of(*factor) {
            format!("{}{name}", self.0 / factor)
        } else {
            format!("{:.1}{name}", self.0 as f64 / *factor as f64)
        };
        formatter.pad(&text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_parse_with_standard_units() {
        for (text, bytes) in
            [("4096", 4096), ("12MiB", 12 << 20), ("1.5KiB", 1536), ("2GB", 2_000_000_000), ("7B", 7)]
        {
            assert_eq!(text.parse(), Ok(Size(bytes)), "{text}");
        }
        for text in ["", "MiB", "-1", "1.", "1.5.5", "0x10", "99999999PiB", "18446744073709551616"] {
            assert!(text.parse::<Size>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_size_is_shown_in_the_largest_unit_that_fits() {
        let shown = [0, 4096, 1 << 20, 3 << 19, (1 << 30) + 1].map(|bytes| Size(bytes).to_string());
        assert_eq!(shown, ["0B", "4KiB", "1MiB", "1.5MiB", "1.0GiB"]);
    }
}
