//! Says after `plimsoll free` how soon the directories will be full again, and what would prevent that.

use std::fmt;

use admin::terminal::{bytes, quote};

use super::choice::Choice;
use super::disks::Disk;
use crate::cli::forecast::time;
use crate::pressure::advice::{Action, Retention, Trim};

pub(super) struct Outlook<'a> {
    /// The directories before the first option was taken.
    pub(super) before: &'a [Disk],
    pub(super) after: &'a [Disk],
    pub(super) applied: &'a [Choice],
    /// The connection options for suggested commands.
    pub(super) connection: String,
}

impl fmt::Display for Outlook<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let was_full = self.before.iter().any(Disk::is_full);
        writeln!(
            f,
            "{}",
            if was_full { "No directory is full any more: writes resume." } else { "No directory is full." }
        )?;

        for disk in self.after {
            let place = &disk.place;
            let before = self.before.iter().find(|before| before.place == *place);
            let is_served =
                self.applied.iter().flat_map(|it| &it.directories).any(|gain| gain.place == *place);
            if disk.deleted_bytes > 0 {
                writeln!(
                    f,
                    "{place} gets {} back after the next retention check and file.delete.delay.ms.",
                    bytes(disk.deleted_bytes)
                )?;
            }
            if !is_served && !disk.is_relieved && !before.is_some_and(Disk::is_full) {
                continue;
            }
            // A saturated directory takes no records, and a deletion lowers the rate, so the higher one counts.
            match before.and_then(|it| it.fill_bytes_per_second).max(disk.fill_bytes_per_second) {
                Some(rate @ 1..) => {
                    let left = time((disk.usable_bytes + disk.deleted_bytes) / rate.unsigned_abs());
                    writeln!(f, "At {}/s, {place} is full again in {left}.", bytes(rate.unsigned_abs()))?;
                }
                _ => writeln!(
                    f,
                    "{place} has {} free. `plimsoll status` shows when it is full again, once it has a fill rate.",
                    bytes(disk.usable_bytes)
                )?,
            }
            if disk.is_short() {
                writeln!(
                    f,
                    "It needs {} more to get below its high disk watermark. `plimsoll free` alone lists the options.",
                    disk.need_in_words()
                )?;
            }
            if disk.is_relieved && !was_full {
                writeln!(
                    f,
                    "It has just come back online, so nothing more is deleted for it unless it fills further."
                )?;
            }
        }
        self.suggest_retention(f)
    }
}

impl Outlook<'_> {
    fn suggest_retention(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut topics = Vec::new();
        // The last trim of a topic tells what fits.
        for suggestion in self.applied.iter().rev().map(|choice| &choice.suggestion) {
            let topic = &suggestion.topic;
            if matches!(suggestion.action, Action::DeleteTopic(_)) {
                topics.push(topic);
            }
            let Action::Trim(Trim { lasting, .. }) = &suggestion.action else { continue };
            if topics.contains(&topic) {
                continue;
            }
            topics.push(topic);
            let Some(Retention { size_bytes, segment_bytes }) = lasting else {
                writeln!(
                    f,
                    "The trim of {topic} was for this once. For good, enlarge the disk or let the topic keep less."
                )?;
                continue;
            };
            let segments =
                segment_bytes.map(|bytes| format!(" segment.bytes={}MiB", bytes >> 20)).unwrap_or_default();
            writeln!(
                f,
                "The trim of {topic} was for this once. For good, enlarge the disk, or limit every partition of the topic:\n  \
                 plimsoll config set {} {} retention.bytes={}MiB{segments}",
                self.connection,
                quote(&format!("topic/{topic}")),
                size_bytes >> 20
            )?;
        }
        Ok(())
    }
}
