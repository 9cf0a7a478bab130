//! Formats the state of the log directories and the ways to free space as text.

use std::collections::{BTreeSet, HashMap};
use std::fmt;

use admin::terminal::{Table, bytes, list};

use super::disks::Place;
use super::survey::Survey;
use crate::cli::advice::heading;

/// The indentation of the lines below an option's number and size.
const INDENT: &str = "                 ";

pub(super) struct Screen<'a> {
    pub(super) survey: &'a Survey,
    pub(super) backlogs: HashMap<Place, u64>,
    pub(super) shows_commands: bool,
}

impl fmt::Display for Screen<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Survey { directories, options, notes, .. } = self.survey;
        let rows = directories.iter().map(|disk| {
            let free = format!("{} of {}", bytes(disk.usable_bytes), bytes(disk.total_bytes));
            [disk.place.broker.to_string(), disk.state.clone(), free, disk.place.path.display().to_string()]
        });
        write!(f, "{}", Table::new(["BROKER", "STATE", "FREE", "DIRECTORY"], rows))?;

        for disk in directories.iter().filter(|disk| disk.is_short()) {
            let goal = if disk.is_full() { "come back online" } else { "get below its high disk watermark" };
            writeln!(f, "{} needs {} to {goal}.", disk.place, disk.need_in_words())?;
        }
        for place in directories.iter().map(|disk| &disk.place) {
            if let Some(backlog_bytes) = self.backlogs.get(place) {
                writeln!(
                    f,
                    "{place} needs room for {} more as its replicas catch up.",
                    bytes(*backlog_bytes)
                )?;
            }
        }
        for note in notes {
            writeln!(f, "On {}: {}", brokers(&note.brokers), note.text)?;
        }
        if !options.is_empty() {
            writeln!(
                f,
                "Enlarging a filesystem loses nothing. Each size below is freed by that option alone."
            )?;
        }

        let mut risk = None;
        for (choice, number) in options.iter().zip(1..) {
            let suggestion = &choice.suggestion;
            if risk.replace(suggestion.risk) != Some(suggestion.risk) {
                writeln!(f, "\n{}:", heading(suggestion.risk))?;
            }
            writeln!(f, "{number:>3}. {:>10}  {}", suggestion.freed(), suggestion.summary())?;
            match choice.directories.as_slice() {
                [gain] => writeln!(f, "{INDENT}Frees {}.", gain.place)?,
                gains => writeln!(
                    f,
                    "{INDENT}Frees {}.",
                    brokers(&gains.iter().map(|it| it.place.broker).collect())
                )?,
            }
            suggestion.effects().iter().try_for_each(|line| writeln!(f, "{INDENT}{line}"))?;
            if self.shows_commands {
                writeln!(f, "{INDENT}{}", suggestion.command)?;
            }
        }
        Ok(())
    }
}

fn brokers(ids: &BTreeSet<i32>) -> String {
    format!("broker{} {}", if ids.len() == 1 { "" } else { "s" }, list(ids))
}
