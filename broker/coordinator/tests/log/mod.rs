//! An in-memory stand-in for the log that a coordinator writes to.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::journal::{AppendError, Content, CoordinatorShard, Millis, Record};
use wire::ids::{Offset, ProducerId};

/// The records that a new coordinator would replay.
#[derive(Clone, Debug, Default)]
pub(crate) struct Log {
    written: Vec<Written>,
}

#[derive(Clone, Debug)]
enum Written {
    Record(Option<ProducerId>, Record),
    End(ProducerId, bool),
    Compacted,
}

impl Log {
    /// Appends a coordinator's queued entries, or fails them with `outcome`.
    pub(crate) fn append(
        &mut self,
        machine: &mut impl CoordinatorShard,
        outcome: Result<(), AppendError>,
        now: Millis,
    ) {
        for entry in machine.take_entries() {
            machine.appended(entry.then, outcome.map(|()| self.write(entry.content)), now);
        }
    }

    /// Appends one batch, and returns its first offset.
    pub(crate) fn write(&mut self, content: Content) -> Offset {
        let first = Offset(self.written.len() as i64);
        match content {
            Content::Records(producer, records) => {
                let producer = producer.map(|producer| producer.id);
                self.written.extend(records.into_iter().map(|record| Written::Record(producer, record)));
            }
            Content::Marker { producer, marker, .. } => {
                self.written.push(Written::End(producer.id, marker.committed))
            }
        }
        first
    }

    /// Appends queued entries until there are none, and refuses those whose records exceed `bytes_max`.
    pub(crate) fn append_up_to(
        &mut self,
        machine: &mut impl CoordinatorShard,
        bytes_max: usize,
        now: Millis,
    ) {
        let mut entries = machine.take_entries();
        while !entries.is_empty() {
            for entry in entries {
                let is_too_large = matches!(&entry.content, Content::Records(_, records)
                    if records.iter().map(Record::bytes_max).sum::<usize>() > bytes_max);
                let outcome =
                    if is_too_large { Err(AppendError::TooLarge) } else { Ok(self.write(entry.content)) };
                machine.appended(entry.then, outcome, now);
            }
            entries = machine.take_entries();
        }
    }

    /// Simulates log compaction below the last stable offset: keeps only each key's latest value, and drops
    /// tombstones and aborted records.
    pub(crate) fn compact(&mut self) {
        let mut open = BTreeMap::new();
        for (at, written) in self.written.iter().enumerate() {
            match written {
                Written::Record(Some(producer), _) => drop(open.entry(*producer).or_insert(at)),
                Written::End(producer, _) => drop(open.remove(producer)),
                Written::Record(None, _) | Written::Compacted => {}
            }
        }
        let last_stable = open.into_values().min().unwrap_or(self.written.len());

        let mut decisions = BTreeMap::new();
        let mut later_keys = BTreeSet::new();
        for (at, written) in self.written.iter_mut().enumerate().rev() {
            match written {
                Written::End(producer, committed) => drop(decisions.insert(*producer, *committed)),
                Written::Record(producer, record) if at < last_stable => {
                    let is_aborted = producer.is_some_and(|producer| !decisions[&producer]);
                    if is_aborted || !later_keys.insert(record.key.clone()) || record.value.is_none() {
                        *written = Written::Compacted;
                    }
                }
                Written::Record(..) | Written::Compacted => {}
            }
        }
    }

    /// Replays the log into a new coordinator.
    pub(crate) fn load<M: CoordinatorShard>(&self, mut machine: M, now: Millis) -> M {
        for (at, written) in (0..).zip(&self.written) {
            match written {
                Written::Record(producer, record) => {
                    machine.replay(record.clone(), Offset(at), *producer, now)
                }
                Written::End(producer, committed) => machine.end_transaction(*producer, *committed),
                Written::Compacted => {}
            }
        }
        machine.loaded(now);
        machine
    }
}
