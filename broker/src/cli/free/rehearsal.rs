//! Predicts an unattended run, for `--dry-run`. No I/O.

use std::collections::HashMap;

use wire::ids::TopicPartition;

use super::disks::{Disk, Place};
use super::policy::{Policy, is_deletion};
use super::survey::{Choice, UnderWay};
use crate::pressure::advice::usage::Freed;
use crate::pressure::advice::{Action, Risk};

/// What a run would do if each option freed what it promises. A later trim may turn out smaller, because it is planned
/// again.
pub(super) struct Rehearsal<'a> {
    pub(super) steps: Vec<&'a Choice>,
    /// The directories that would still need space.
    pub(super) short: Vec<Disk>,
    work: &'a [UnderWay],
    /// What the steps free in each directory. The deletions from one topic free the same files, so they share an entry.
    freed: HashMap<(&'a Place, &'a str), Freed>,
}

impl<'a> Rehearsal<'a> {
    pub(super) fn new(risk_max: Risk, options: &'a [Choice], work: &'a [UnderWay], disks: &[Disk]) -> Self {
        let mut policy = Policy::new(risk_max, disks);
        let mut rehearsal = Self { steps: Vec::new(), short: disks.to_vec(), work, freed: HashMap::new() };
        for UnderWay { gain, .. } in policy.take_work(work, disks) {
            rehearsal.reduce_need(&gain.place, gain.freed());
        }
        while let Some(choice) = policy.pick(options, &rehearsal.short) {
            policy.note_taken(choice, &rehearsal.short);
            rehearsal.take(choice);
        }
        rehearsal.short.retain(|disk| policy.must_get_space(disk));
        rehearsal
    }

    fn take(&mut self, choice: &'a Choice) {
        let suggestion = &choice.suggestion;
        let subject = if is_deletion(suggestion.risk) { &suggestion.topic } else { &suggestion.description };
        for gain in &choice.directories {
            let earlier = self.freed.entry((&gain.place, subject)).or_default();
            let more = gain.freed().without(*earlier);
            *earlier = *earlier + more;
            self.reduce_need(&gain.place, more);
        }
        self.steps.push(choice);
    }

    fn reduce_need(&mut self, place: &Place, freed: Freed) {
        if let Some(disk) = self.short.iter_mut().find(|disk| disk.place == *place) {
            disk.reduce_need(freed);
        }
    }

    /// The most that a directory could take once the run has ended, and it is online.
    pub(super) fn room_bytes(&self, disk: &Disk) -> u64 {
        let by_steps = self.freed.iter().filter(|((place, _), _)| **place == disk.place);
        let by_work = self.work.iter().filter(|work| work.gain.place == disk.place);
        let freed_bytes: u64 =
            by_steps.map(|(_, freed)| freed.bytes).chain(by_work.map(|work| work.gain.freed_bytes)).sum();
        let ballast_bytes = if disk.is_full() { disk.return_ballast_bytes } else { 0 };
        (disk.usable_bytes + freed_bytes).saturating_sub(ballast_bytes)
    }

    /// The offset before which the run would trim a partition; `None` if the partition may shrink in another way.
    pub(super) fn trimmed_end(&self, name: &TopicPartition) -> Option<i64> {
        if self.work.iter().any(|work| work.topic == name.topic.as_str()) {
            return None;
        }
        let mut end = 0;
        for step in self.steps.iter().filter(|step| step.suggestion.topic == name.topic.as_str()) {
            match &step.suggestion.action {
                Action::Trim(trim) => end = trim.offsets.get(&name.partition).map_or(end, |it| end.max(*it)),
                Action::Move { partition, .. } | Action::CancelMove { partition }
                    if *partition != name.partition => {}
                _ => return None,
            }
        }
        Some(end)
    }
}
