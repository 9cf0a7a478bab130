//! Chooses automatically among the ways to free space: the least harmful first, and no more than are needed.

use std::cmp::Reverse;
use std::collections::HashMap;

use super::disks::{Disk, Place};
use super::survey::{Choice, Gain, Survey};
use crate::cli::advice::Invocation;
use crate::pressure::advice::Risk;

/// The minimum gain that justifies deleting unread records. A smaller deletion is allowed only if it frees all the
/// bytes that the directory needs, or frees inodes when the directory is short of them.
const GAIN_BYTES_MIN: u64 = 1 << 20;

pub(super) struct Policy {
    risk_max: Risk,
    /// The bytes and inodes that each directory must still free to get below its high disk watermark. Each command's
    /// estimated gain is subtracted, because an online directory can take minutes to release deleted space. If any
    /// directory was full at the start, the map is empty: the goal is then only to bring the full directories back
    /// online.
    excess: HashMap<Place, (u64, u64)>,
    taken: Vec<Invocation>,
}

impl Policy {
    pub(super) fn new(risk_max: Risk, first: &Survey) -> Self {
        let is_any_full = first.full().next().is_some();
        let disks = first.directories.iter().filter(|_| !is_any_full);
        let excess =
            disks.map(|disk| (disk.place.clone(), (disk.excess_bytes, disk.excess_inodes))).collect();
        Self { risk_max, excess, taken: Vec::new() }
    }

    pub(super) fn needs_space(&self, disk: &Disk) -> bool {
        let is_past_watermark = (disk.excess_bytes, disk.excess_inodes) != (0, 0)
            && self.excess.get(&disk.place).is_some_and(|excess| *excess != (0, 0));
        if disk.is_full() { disk.lacks_room() } else { is_past_watermark }
    }

    pub(super) fn pick<'a>(&self, survey: &'a Survey) -> Option<&'a Choice> {
        let permitted = survey.options.iter().filter(|choice| {
            let suggestion = &choice.suggestion;
            // Never release a `plimsoll hold` automatically: an operator set it on purpose.
            suggestion.risk <= self.risk_max
                && !suggestion.releases_hold
                && !self.taken.iter().any(|taken| taken.is_like(&suggestion.invocation))
                && choice.directories.iter().any(|gain| self.helps(suggestion.risk, gain, survey))
        });
        let first = permitted.clone().next()?;
        if first.suggestion.risk < Risk::OldestRecords {
            return Some(first);
        }

        // Only options that delete unread records are left. Among the least risky of them, pick the one that frees
        // the most space, so that the fewest topics lose records.
        let alike = permitted.filter(|choice| choice.suggestion.risk == first.suggestion.risk);
        alike.min_by_key(|choice| Reverse(choice.suggestion.freed_bytes))
    }

    fn helps(&self, risk: Risk, gain: &Gain, survey: &Survey) -> bool {
        let is_worthwhile = |disk: &Disk| {
            if risk < Risk::OldestRecords {
                return true;
            }
            if disk.is_full_without_logs {
                return false;
            }
            gain.freed_bytes >= GAIN_BYTES_MIN
                || (1..=gain.freed_bytes).contains(&disk.excess_bytes)
                || (disk.excess_inodes > 0 && gain.freed_inodes > 0)
        };
        let disk = survey.directories.iter().find(|disk| disk.place == gain.place);
        disk.is_some_and(|disk| self.needs_space(disk) && is_worthwhile(disk))
    }

    pub(super) fn note_taken(&mut self, choice: &Choice) {
        self.taken.push(choice.suggestion.invocation.clone());
        for gain in &choice.directories {
            if let Some((bytes, inodes)) = self.excess.get_mut(&gain.place) {
                *bytes = bytes.saturating_sub(gain.freed_bytes);
                *inodes = inodes.saturating_sub(gain.freed_inodes);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::advice::{Style, Suggestion};
    use crate::pressure::advice::usage::Freed;
    use crate::pressure::advice::{Action, Remedy};

    fn place(broker: i32) -> Place {
        Place { broker, path: "/data".into() }
    }

    /// Builds a cluster state in which brokers 1 and 2 are each 15 MiB past their disk watermark. Every option frees
    /// the same amount on both brokers.
    fn survey(states: [&str; 2]) -> Survey {
        let options = [
            (Risk::Lossless, "", Action::ReleaseHold, 0),
            (Risk::ConsumedRecords, "a", Action::DeleteRecords(vec![(0, 5)]), 10 << 20),
            (Risk::AllRecords, "tiny", Action::DeleteRecords(vec![(0, 1)]), 4096),
            (Risk::WholeTopic, "a", Action::DeleteTopic, 10 << 20),
            (Risk::WholeTopic, "b", Action::DeleteTopic, 11 << 20),
        ];
        let mut survey = Survey::default();
        for (broker, state) in (1..).zip(states) {
            let disk = Disk {
                place: place(broker),
                state: state.to_owned(),
                excess_bytes: 15 << 20,
                ..Disk::default()
            };
            survey.directories.push(disk);
            let style = Style { connection: &[broker.to_string()], is_for_script: true };
            for (risk, topic, action, bytes) in options.clone() {
                let remedy = Remedy::new(risk, topic, action, Freed { bytes, inodes: 0 });
                survey.add_option(place(broker), Suggestion::new(&remedy, &style, false));
            }
        }
        survey
    }

    fn picks(risk_max: Risk, survey: &Survey) -> Vec<String> {
        let mut policy = Policy::new(risk_max, survey);
        let picks = std::iter::from_fn(|| {
            let choice = policy.pick(survey)?;
            policy.note_taken(choice);
            Some(format!("{:?} {}", choice.suggestion.risk, choice.suggestion.topic))
        });
        picks.collect()
    }

    #[test]
    fn options_are_taken_once_the_largest_first_and_holds_and_tiny_topics_stay() {
        let survey = survey(["saturated"; 2]);
        assert_eq!(survey.options[1].suggestion.freed_bytes, 20 << 20);
        assert_eq!(picks(Risk::Lossless, &survey), [""; 0]);
        assert_eq!(picks(Risk::AllRecords, &survey), ["ConsumedRecords a"]);
        assert_eq!(picks(Risk::WholeTopic, &survey), ["ConsumedRecords a", "WholeTopic b", "WholeTopic a"]);
    }

    #[test]
    fn nothing_is_deleted_for_a_directory_that_has_room_to_return() {
        let mut survey = survey(["saturated", "online"]);
        survey.directories[0].has_room_to_return = true;
        assert_eq!(picks(Risk::WholeTopic, &survey), [""; 0]);
    }

    #[test]
    fn no_unread_record_is_deleted_if_all_would_not_be_enough() {
        let mut survey = survey(["saturated", "online"]);
        survey.directories[0].is_full_without_logs = true;
        assert_eq!(picks(Risk::WholeTopic, &survey), ["ConsumedRecords a"]);
    }

    #[test]
    fn an_online_directory_is_served_until_enough_is_predicted() {
        assert_eq!(picks(Risk::WholeTopic, &survey(["online"; 2])), ["ConsumedRecords a", "WholeTopic b"]);
    }
}
