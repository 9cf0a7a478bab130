//! The forecasts and disk watermarks in the output of `plimsoll log-dirs`.

use std::fmt::Write as _;
use std::time::Duration;

use metadata::pressure::Level;
use serde::Serialize;

use super::log_dirs::bytes;
use crate::pressure::report::{DirectoryPressure, Forecast, InodePressure, Watermarks};

/// The forecast and watermark fields in a log directory's JSON output. They are present while the directory is online
/// or saturated (full).
#[derive(Serialize)]
pub(super) struct JsonPressure<'a> {
    #[serde(flatten)]
    forecast: &'a Forecast,
    watermark_level: Level,
    watermarks: Watermarks,
    reserved_bytes: u64,
    incoming: &'a [String],
    inodes: Option<InodePressure>,
}

impl<'a> JsonPressure<'a> {
    pub(super) fn new(directory: &'a DirectoryPressure) -> Self {
        let DirectoryPressure { forecast, level, watermarks, reserved_bytes, incoming, inodes, .. } =
            directory;
        Self {
            forecast,
            watermark_level: *level,
            watermarks: *watermarks,
            reserved_bytes: *reserved_bytes,
            incoming,
            inodes: *inodes,
        }
    }
}

// This function ignores formatting errors, because writing to a `String` cannot fail.
pub(super) fn describe(directories: &[DirectoryPressure]) -> String {
    if directories.is_empty() {
        return String::new();
    }
    let mut text = format!("\n{:<10} {:>13} {:>13}  directory\n", "watermark", "fill rate", "time to full");
    for directory in directories {
        let Forecast { fill_bytes_per_second, seconds_to_full, growing_topics } = &directory.forecast;
        let passed = if directory.level == Level::Normal { "-" } else { directory.level.name() };
        let fill = fill_bytes_per_second.map_or_else(|| "-".to_owned(), rate);
        let left = seconds_to_full.map_or_else(|| "-".to_owned(), time);
        let _ = writeln!(text, "{passed:<10} {fill:>13} {left:>13}  {}", directory.path.display());
        if let Some(inodes) = directory.inodes.filter(|inodes| inodes.is_short) {
            let left = inodes.seconds_to_full.map_or_else(|| "-".to_owned(), time);
            let _ = writeln!(
                text,
                "{:<24} {left:>13}    inodes: {} of {} are free",
                "", inodes.free, inodes.total
            );
        }
        for growing in growing_topics {
            let growth = rate(growing.bytes_per_second.cast_signed());
            let _ = writeln!(text, "{:<10} {growth:>13} {:>13}    topic {}", "", "", growing.topic);
        }
        if !directory.incoming.is_empty() {
            let reserved = bytes(directory.reserved_bytes);
            let incoming = directory.incoming.join(", ");
            let _ = writeln!(text, "{:<38}    {reserved} reserved for {incoming}", "");
        }
    }
    text
}

fn rate(bytes_per_second: i64) -> String {
    format!("{}{}/s", if bytes_per_second < 0 { "-" } else { "" }, bytes(bytes_per_second.unsigned_abs()))
}

/// Formats a duration using its two largest units, such as `2h 5m`.
pub(super) fn time(seconds: u64) -> String {
    const DAY: u64 = 24 * 60 * 60;
    if seconds > 30 * DAY {
        return "over 30 days".to_owned();
    }
    let exact = humantime::format_duration(Duration::from_secs(seconds)).to_string();
    exact.split(' ').take(2).collect::<Vec<_>>().join(" ")
}
