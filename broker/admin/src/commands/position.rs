//! A position in a partition as given on the command line: start, end, an offset or a time.

use std::collections::BTreeMap;
use std::ops::Range;
use std::str::FromStr;
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, ensure};
use wire::ids::TopicPartition;

use super::now_ms;
use crate::client::{Admin, Lookup, Results, Topic};

/// The range from the log start offset to the end offset of each partition.
pub(super) type Bounds = BTreeMap<TopicPartition, Range<i64>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    Start,
    End,
    Offset(i64),
    /// The first record at or after this Unix timestamp, in milliseconds.
    Time(i64),
}

impl FromStr for Position {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse(text, now_ms()).ok_or(
            "a position is start, end, an offset, an age such as 2h, or a time such as 2030-01-31 (UTC), \
             2030-01-31T18:00:00Z, 2030-01-31T18:00:00+09:00, @1896112800 (Unix seconds) or @1896112800000ms",
        )
    }
}

impl Position {
    fn parse(text: &str, now_ms: i64) -> Option<Self> {
        match text {
            "start" | "earliest" => return Some(Self::Start),
            "end" | "latest" => return Some(Self::End),
            _ => {}
        }
        if let Ok(offset) = text.parse() {
            return (offset >= 0).then_some(Self::Offset(offset));
        }
        if let Some(unix_time) = text.strip_prefix('@') {
            return parse_unix_time(unix_time).map(Self::Time);
        }
        if let Ok(age) = units::duration(text) {
            return Some(Self::Time(now_ms.saturating_sub(age.as_millis().try_into().ok()?)));
        }

        let (text, zone_ms) = split_zone(text)?;
        let time = humantime::parse_rfc3339_weak(text);
        let time = time.or_else(|_| humantime::parse_rfc3339_weak(&format!("{text}T00:00:00Z"))).ok()?;
        let local_ms = i64::try_from(time.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()?;
        Some(Self::Time(local_ms - zone_ms))
    }

    /// Fails if this is an offset beyond the end of every partition, which is more likely a mistake or a time than
    /// a way to say `end`.
    pub(super) fn check_offset(self, bounds: &Bounds) -> anyhow::Result<()> {
        if let (Self::Offset(offset), Some(end)) = (self, bounds.values().map(|range| range.end).max()) {
            ensure!(
                offset <= end,
                "offset {offset} is beyond the end, which is {end}. Write `end` for the end, and a Unix time as \
                 @SECONDS or @MILLISECONDSms"
            );
        }
        Ok(())
    }

    /// A remark on a time that is probably a mistake, such as seconds that were written as milliseconds.
    pub(super) fn doubt(self, now_ms: i64) -> Option<&'static str> {
        const YEAR_1971_MS: i64 = 365 * 86_400_000;
        match self {
            Self::Time(time_ms) if time_ms > now_ms => Some("The time is in the future."),
            Self::Time(..YEAR_1971_MS) => {
                Some("The time is before 1971. Write seconds as @SECONDS, without ms.")
            }
            _ => None,
        }
    }

    /// Resolves the position to an offset in each partition. An explicit offset may be out of bounds.
    pub(super) async fn offsets(self, admin: &Admin, bounds: &Bounds) -> Results<TopicPartition, i64> {
        let each = |offset: &dyn Fn(&Range<i64>) -> i64| {
            bounds.iter().map(|(name, range)| (name.clone(), Ok(offset(range)))).collect()
        };
        match self {
            Self::Start => each(&|range| range.start),
            Self::End => each(&|range| range.end),
            Self::Offset(offset) => each(&|_| offset),
            Self::Time(time_ms) => {
                let mut found = admin.list_offsets(bounds.keys().cloned(), Lookup::Time(time_ms)).await;
                for (offset, range) in found.values_mut().zip(bounds.values()) {
                    if let Ok(offset) = offset {
                        // A negative offset means that every record is older than the timestamp, so use the
                        // partition's end offset.
                        *offset = if *offset < 0 { range.end } else { clamp(*offset, range) };
                    }
                }
                found
            }
        }
    }
}

/// Parses `SECONDS` or `MILLISECONDSms`. A number of seconds that is surely milliseconds is refused.
fn parse_unix_time(text: &str) -> Option<i64> {
    const SECONDS_MAX: i64 = 100_000_000_000;
    let time_ms = match text.strip_suffix("ms") {
        Some(milliseconds) => milliseconds.parse().ok()?,
        None => text.parse::<i64>().ok().filter(|seconds| (0..SECONDS_MAX).contains(seconds))? * 1000,
    };
    (time_ms >= 0).then_some(time_ms)
}

/// Splits a time zone suffix such as +09:00 or -0500 off a timestamp, and returns the remaining text and the zone's
/// offset in milliseconds. This is needed because `humantime` would ignore or reject the suffix.
fn split_zone(text: &str) -> Option<(&str, i64)> {
    const DATE: &str = "2030-01-31";
    let sign = text.match_indices(['+', '-']).find(|(at, _)| *at >= DATE.len());
    let Some((at, sign)) = sign else { return Some((text, 0)) };

    let digits = text.get(at + 1..)?.replacen(':', "", 1);
    let is_number = digits.len() == 4 && digits.bytes().all(|digit| digit.is_ascii_digit());
    let zone = digits.parse::<i64>().ok().filter(|zone| is_number && *zone < 2400 && zone % 100 < 60)?;
    let zone_ms = (zone / 100 * 60 + zone % 100) * 60_000;
    Some((text.get(..at)?, if sign == "-" { -zone_ms } else { zone_ms }))
}

pub(super) fn clamp(offset: i64, range: &Range<i64>) -> i64 {
    offset.clamp(range.start, range.end)
}

/// The partitions with these indexes, or all partitions if `indexes` is empty.
pub(super) fn select(topic: &Topic, indexes: &[i32]) -> anyhow::Result<Vec<TopicPartition>> {
    ensure!(!topic.partitions.is_empty(), "topic {} has no partitions", topic.name);
    if indexes.is_empty() {
        return Ok(topic.partition_names().collect());
    }

    let last = topic.partitions.len() - 1;
    let find = |index: &i32| {
        let partition = topic.partition(*index).map(|partition| partition.name.clone());
        partition
            .with_context(|| format!("topic {} has no partition {index}; its last is {last}", topic.name))
    };
    indexes.iter().map(find).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_a_word_an_offset_an_age_or_a_time() {
        let parse = |text| Position::parse(text, 10_000_000);
        assert_eq!(parse("end"), Some(Position::End));
        assert_eq!(parse("0"), Some(Position::Offset(0)));
        assert_eq!(parse("2h"), Some(Position::Time(2_800_000)));
        assert_eq!(parse("1970-01-02"), Some(Position::Time(86_400_000)));
        assert_eq!(parse("1970-01-01T00:00:01.5Z"), Some(Position::Time(1500)));
        assert_eq!(parse("1970-01-01T09:00:01.500000+09:00"), Some(Position::Time(1500)));
        assert_eq!(parse("1970-01-01 00:00:00-0130"), Some(Position::Time(5_400_000)));
        assert_eq!([parse("@90"), parse("@90000ms")], [Some(Position::Time(90_000)); 2]);
        for text in [
            "@1896112800000",
            "@-1",
            "@",
            "-1",
            "",
            "yesterday",
            "1970-01-01T00:00:00.5+2",
            "1970-01-01T00:00:00.5 CET",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
