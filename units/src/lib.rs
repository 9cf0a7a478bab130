//! Parses sizes and durations, so that `plimsoll`, `quotafs` and `system-tests` accept the same forms.

use std::time::Duration;

use byte_unit::Byte;

/// An invalid size or duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The text is not a size.
    #[error(
        "`{0}` is not a size: give a number of bytes below 16EiB, or a number with a unit, such as 512MiB, \
         64Mi or 1.5G (K, M, G and T are powers of 1000; Ki, Mi, Gi and Ti of 1024)"
    )]
    Size(String),
    /// The text is not a duration.
    #[error("`{0}` is not a duration such as 500ms, 90s, 10m or 1h30m")]
    Duration(String),
}

/// Parses a number of bytes: `4096`, `64M`, `64Mi`, `64 MiB`, `1.5gb`. Units ignore case.
pub fn size(text: &str) -> Result<u64, Error> {
    // Reject bit units such as `Mbit`, which the parser would round up to bytes.
    let is_bits = text.to_ascii_lowercase().contains("bit");
    let bytes = Byte::parse_str(text, true).ok().filter(|_| !is_bits);
    bytes.and_then(Byte::as_u64_checked).ok_or_else(|| Error::Size(text.to_owned()))
}

/// Parses a duration: `500ms`, `90s`, `1h30m`, `1.5h`, `2 days`.
pub fn duration(text: &str) -> Result<Duration, Error> {
    humantime::parse_duration(text.trim()).map_err(|_| Error::Duration(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_accepted_as_people_type_them() {
        for text in ["64Mi", "64MiB", "64 MiB", "64mib", " 65536Ki ", "67108864", "67108864B", "0.0625GiB"] {
            assert_eq!(size(text), Ok(64 << 20), "{text}");
        }
        for text in ["64M", "64m", "64MB", "64mb", "64 MB", "64000k", "64000kB", "0.064G"] {
            assert_eq!(size(text), Ok(64_000_000), "{text}");
        }
        for text in ["", "MiB", "-1", "1.5.5", "1,5G", "0x10", "8Mbit", "99999999PiB", "18446744073709551616"]
        {
            assert_eq!(size(text), Err(Error::Size(text.to_owned())));
        }
    }

    #[test]
    fn durations_are_accepted_as_people_type_them() {
        for text in ["1h30m", "1h 30m", "90m", "90 min", "1.5h", "5400s", "5400000ms"] {
            assert_eq!(duration(text), Ok(Duration::from_secs(5400)), "{text}");
        }
        for text in ["", "90", "soon", "-1s", "99999999999999999999h"] {
            assert_eq!(duration(text), Err(Error::Duration(text.to_owned())));
        }
    }
}
