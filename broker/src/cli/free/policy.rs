//! Chooses automatically among the ways to free space: the least harmful first, and no more than are needed.

use std::collections::HashSet;

use super::allowance::Allowances;
use super::choice::{Choice, Gain, UnderWay};
use super::disks::{Disk, Place};
use crate::cli::advice::{Invocation, Suggestion};
use crate::pressure::advice::{Action, Risk, WorkKind};

/// The minimum gain that justifies deleting unread records. A smaller deletion is allowed only if it frees all the
/// bytes that the directory needs, or frees inodes when the directory is short of them.
const GAIN_BYTES_MIN: u64 = 1 << 20;

pub(super) struct Policy {
    risk_max: Risk,
    /// If any directory was full at the start, the only goal is to bring the full ones back online. A refilled one does
    /// not count, because it may stay full for an hour.
    was_any_full: bool,
    pub(super) allowances: Allowances,
    taken: Vec<Invocation>,
    awaited: HashSet<(Place, String, WorkKind)>,
}

impl Policy {
    pub(super) fn new(risk_max: Risk, disks: &[Disk]) -> Self {
        Self {
            risk_max,
            was_any_full: disks.iter().any(|disk| disk.is_full() && !disk.is_refilled),
            allowances: Allowances::default(),
            taken: Vec::new(),
            awaited: HashSet::new(),
        }
    }

    pub(super) fn needs_space(&self, disk: &Disk) -> bool {
        disk.is_short() && (disk.is_full() || !self.was_any_full)
    }

    /// Whether it is a failure if the directory is left as it is.
    pub(super) fn must_get_space(&self, disk: &Disk) -> bool {
        self.needs_space(disk) && !disk.is_relieved
    }

    pub(super) fn has_had_enough(&self, disk: &Disk) -> bool {
        self.allowances.has_had_enough(disk)
    }

    /// Returns the work that has to end before anything else is tried. Each is returned once.
    pub(super) fn take_work(&mut self, work: &[UnderWay], disks: &[Disk]) -> Vec<UnderWay> {
        let key = |work: &UnderWay| (work.gain.place.clone(), work.topic.clone(), work.kind);
        let is_due = |work: &&UnderWay| {
            // The need of an online directory already allows for its deletions.
            let counts =
                |disk: &Disk| self.needs_space(disk) && (disk.is_full() || work.kind != WorkKind::Deletion);
            work.gain.disk(disks).is_some_and(counts) && !self.awaited.contains(&key(work))
        };
        let due: Vec<_> = work.iter().filter(is_due).cloned().collect();
        self.awaited.extend(due.iter().map(key));
        due
    }

    /// Picks among the `options` of the lowest risk the first that is enough for a directory, or else the first. Among
    /// moves it picks the smallest that is enough, because space returns only when a move is complete.
    pub(super) fn pick<'a>(&self, options: &'a [Choice], disks: &[Disk]) -> Option<&'a Choice> {
        let served = |choice: &'a Choice| {
            let gains = choice.directories.iter().filter_map(|gain| Some((gain, gain.disk(disks)?)));
            gains.filter(|(gain, disk)| self.helps(&choice.suggestion, gain, disk))
        };
        let permitted = options.iter().filter(|choice| {
            let suggestion = &choice.suggestion;
            let is_spent = self.taken.iter().any(|taken| taken.is_like(&suggestion.invocation));
            // An operator set a hold on purpose, and there is always a trim of the right size beside one that empties.
            let is_manual =
                suggestion.releases_hold() || suggestion.trim().is_some_and(|trim| trim.is_emptying);
            suggestion.risk <= self.risk_max && !is_manual && !is_spent && served(choice).next().is_some()
        });

        // Within a risk, the keys of compacted topics go last.
        let harm = |choice: &Choice| {
            let suggestion = &choice.suggestion;
            (suggestion.risk, suggestion.trim().is_some_and(|trim| trim.is_only_compacted))
        };
        let first = permitted.clone().min_by_key(|choice| harm(choice))?;
        if copied_bytes(first).is_some() {
            let enough = permitted.filter(|choice| {
                copied_bytes(choice).is_some()
                    && served(choice).any(|(gain, disk)| gain.freed().covers(disk.needed().and_part(2)))
            });
            return Some(enough.min_by_key(|choice| copied_bytes(choice)).unwrap_or(first));
        }
        if first.suggestion.risk == Risk::Lossless {
            return Some(first);
        }
        let mut alike = permitted.filter(|choice| harm(choice) == harm(first));
        let enough =
            alike.find(|choice| served(choice).any(|(gain, disk)| gain.freed().covers(disk.needed())));
        Some(enough.unwrap_or(first))
    }

    fn helps(&self, suggestion: &Suggestion, gain: &Gain, disk: &Disk) -> bool {
        let risk = suggestion.risk;
        if !self.needs_space(disk) || (is_deletion(risk) && (disk.is_relieved || self.has_had_enough(disk))) {
            return false;
        }
        if risk < Risk::OldestRecords {
            return true;
        }
        let is_worthwhile = gain.freed_bytes >= GAIN_BYTES_MIN
            || (1..=gain.freed_bytes).contains(&disk.needed_bytes)
            || (disk.needed_inodes > 0 && gain.freed_inodes > 0);
        // An online directory splits no segment. It still takes writes, so it can wait for a smaller trim.
        let is_premature = !disk.is_full()
            && suggestion.trim().is_some_and(|trim| trim.leaves_no_record)
            && gain.freed_bytes > 2 * disk.needed_bytes
            && disk.needed_inodes == 0;
        // A stray log is not among the logs that were found to be too small.
        let is_in_vain =
            disk.is_full_without_logs && !(risk == Risk::StrayLog && gain.freed().covers(disk.needed()));
        is_worthwhile && !is_premature && !is_in_vain
    }

    pub(super) fn note_taken(&mut self, choice: &Choice, disks: &[Disk]) {
        let suggestion = &choice.suggestion;
        self.taken.push(suggestion.invocation.clone());
        let started = match suggestion.action {
            Action::Move { partition, .. } => Some(WorkKind::Move(partition)),
            Action::Tier => Some(WorkKind::Upload),
            _ => None,
        };
        for gain in &choice.directories {
            self.awaited.extend(started.map(|kind| (gain.place.clone(), suggestion.topic.clone(), kind)));
        }
        if !is_deletion(suggestion.risk) {
            return;
        }

        self.awaited.retain(|(_, _, kind)| !matches!(kind, WorkKind::Deletion | WorkKind::Trim));
        for gain in &choice.directories {
            if let Some(disk) = gain.disk(disks).filter(|disk| disk.is_short()) {
                self.allowances.spend(disk, gain.freed());
            }
        }
    }
}

/// The bytes that an option copies, if it is a move.
const fn copied_bytes(choice: &Choice) -> Option<u64> {
    if let Action::Move { copied_bytes, .. } = &choice.suggestion.action { Some(*copied_bytes) } else { None }
}

/// Whether options of this risk delete records at once, and so free a known amount.
pub(super) const fn is_deletion(risk: Risk) -> bool {
    !matches!(risk, Risk::Lossless | Risk::SupersededRecords | Risk::DamagedRecords)
}

#[cfg(test)]
mod tests {
    use admin::loss::Inventory;

    use super::*;
    use crate::cli::advice::Style;
    use crate::cli::free::planner::Planner;
    use crate::cli::free::rehearsal::Rehearsal;
    use crate::pressure::advice::usage::Freed;
    use crate::pressure::advice::{Remedy, Trim};

    const MIB: u64 = 1 << 20;

    fn disk(state: &str) -> Disk {
        let place = Place { broker: 1, path: "/data".into() };
        Disk { place, state: state.to_owned(), needed_bytes: 15 * MIB, ..Disk::default() }
    }

    fn choice(risk: Risk, topic: &str, action: Action, freed_bytes: u64) -> Choice {
        let remedy = Remedy::new(risk, topic, action, Freed::bytes(freed_bytes));
        let suggestion = Suggestion::new(
            &remedy,
            &Inventory::default(),
            &Style { connection: &[], is_for_script: true },
            false,
        );
        Choice { suggestion, directories: vec![Gain { place: disk("").place, freed_bytes, freed_inodes: 0 }] }
    }

    fn trim(risk: Risk, topic: &str, offset: i64, freed_bytes: u64) -> Choice {
        choice(
            risk,
            topic,
            Action::Trim(Trim { offsets: [(0, offset)].into(), ..Trim::default() }),
            freed_bytes,
        )
    }

    fn options() -> Vec<Choice> {
        vec![
            choice(Risk::Lossless, "", Action::ReleaseHold, 0),
            trim(Risk::ConsumedRecords, "a", 5, 10 * MIB),
            trim(Risk::AllRecords, "tiny", 1, 4096),
            choice(Risk::WholeTopic, "small", Action::DeleteTopic(vec![0]), 2 * MIB),
            choice(Risk::WholeTopic, "b", Action::DeleteTopic(vec![0]), 11 * MIB),
        ]
    }

    fn steps(risk_max: Risk, disks: &[Disk]) -> Vec<String> {
        let steps = Rehearsal::new(risk_max, Planner::default(), options(), &[], disks).steps;
        steps.iter().map(|it| format!("{:?} {}", it.suggestion.risk, it.suggestion.topic)).collect()
    }

    #[test]
    fn an_option_that_is_enough_goes_first_and_holds_and_tiny_topics_stay() {
        for disks in [[disk("saturated")], [disk("online")]] {
            assert_eq!(steps(Risk::Lossless, &disks), [""; 0]);
            assert_eq!(steps(Risk::AllRecords, &disks), ["ConsumedRecords a"]);
            assert_eq!(steps(Risk::WholeTopic, &disks), ["ConsumedRecords a", "WholeTopic b"]);
        }
    }

    #[test]
    fn the_room_after_a_dry_run_counts_each_record_once() {
        let options =
            [trim(Risk::ConsumedRecords, "a", 5, 10 * MIB), trim(Risk::OldestRecords, "a", 9, 22 * MIB)];
        let work = [(WorkKind::Deletion, ""), (WorkKind::Trim, "b")].map(|(kind, topic)| UnderWay {
            gain: Gain { place: disk("").place, freed_bytes: MIB, freed_inodes: 0 },
            topic: topic.to_owned(),
            description: format!("{kind:?}"),
            kind,
        });
        for (state, room_mib) in [("saturated", 24), ("online", 64)] {
            let disks = [Disk {
                usable_bytes: 40 * MIB,
                deleted_bytes: MIB,
                return_ballast_bytes: 40 * MIB,
                ..disk(state)
            }];
            let rehearsal =
                Rehearsal::new(Risk::OldestRecords, Planner::default(), options.to_vec(), &work, &disks);
            assert_eq!((rehearsal.steps.len(), rehearsal.room_bytes(&disks[0])), (2, room_mib * MIB));
        }
    }

    #[test]
    fn nothing_is_deleted_for_an_online_directory_while_another_is_full() {
        let returning = Disk { place: Place::default(), needed_bytes: 0, ..disk("saturated") };
        assert_eq!(steps(Risk::WholeTopic, &[returning, disk("online")]), [""; 0]);
    }

    #[test]
    fn no_unread_record_is_deleted_if_all_would_not_be_enough() {
        for state in ["saturated", "online"] {
            let disks = [Disk { is_full_without_logs: true, ..disk(state) }];
            assert_eq!(steps(Risk::WholeTopic, &disks), ["ConsumedRecords a"]);

            let strays =
                [2, 20].map(|mib| choice(Risk::StrayLog, "a", Action::DeleteStray("/s".into()), mib * MIB));
            let policy = Policy::new(Risk::StrayLog, &disks);
            assert!(policy.pick(&strays[..1], &disks).is_none() && policy.pick(&strays, &disks).is_some());
        }
    }

    #[test]
    fn an_online_directory_does_not_lose_a_whole_partition_for_a_small_need() {
        let whole = Trim { offsets: [(0, 9)].into(), leaves_no_record: true, ..Trim::default() };
        let options = [choice(Risk::AllRecords, "a", Action::Trim(whole), 60 * MIB)];
        for (state, is_taken) in [("online", false), ("saturated", true)] {
            let disks = [disk(state)];
            assert_eq!(Policy::new(Risk::AllRecords, &disks).pick(&options, &disks).is_some(), is_taken);
        }
    }

    #[test]
    fn a_directory_whose_space_does_not_return_costs_no_further_records() {
        let disks = [disk("saturated")];
        let mut policy = Policy::new(Risk::WholeTopic, &disks);

        policy.note_taken(&trim(Risk::OldestRecords, "a", 9, 22 * MIB), &disks);

        assert!(policy.pick(&options(), &disks).is_none());
    }

    #[test]
    fn a_directory_that_fills_again_costs_no_records_beyond_its_first_need() {
        for (deleted_mib, needed_mib, goes_on) in
            [(15, 15, false), (18, 4, false), (18, 3, true), (5, 15, true)]
        {
            let disks = [disk("saturated")];
            let mut policy = Policy::new(Risk::WholeTopic, &disks);
            policy.note_taken(&trim(Risk::OldestRecords, "a", 9, deleted_mib * MIB), &disks);

            let later = [Disk { needed_bytes: needed_mib * MIB, ..disk("saturated") }];
            assert_eq!(policy.pick(&options(), &later).is_some(), goes_on, "{deleted_mib}, {needed_mib}");
        }
    }
}
