//! The partition that a coordinator writes to, in memory.

use coordinator::journal::{AppendError, Content, CoordinatorShard, Millis, Record};
use wire::ids::{Offset, ProducerId};

/// Records as any later coordinator finds them.
#[derive(Debug, Default)]
pub(crate) struct Log(Vec<Written>);

#[derive(Debug)]
enum Written {
    Record(Option<ProducerId>, Record),
    End(ProducerId, bool),
}

impl Log {
    /// Appends what a coordinator has asked for, or refuses it.
    pub(crate) fn append(
        &mut self,
        machine: &mut impl CoordinatorShard,
        outcome: Result<(), AppendError>,
        now: Millis,
    ) {
        for entry in machine.take_entries() {
            let first = Offset(self.0.len() as i64);
            if outcome.is_ok() {
                match entry.content {
                    Content::Records(producer, records) => {
                        let producer = producer.map(|producer| producer.id);
                        self.0.extend(records.into_iter().map(|record| Written::Record(producer, record)));
                    }
                    Content::Marker { producer, marker, .. } => {
                        self.0.push(Written::End(producer.id, marker.committed))
                    }
                }
            }
            machine.appended(entry.then, outcome.map(|()| first), now);
        }
    }

    /// Gives a new coordinator all that there is to go by.
    pub(crate) fn load<M: CoordinatorShard>(&self, mut machine: M, now: Millis) -> M {
        for (at, written) in (0..).zip(&self.0) {
            match written {
                Written::Record(producer, record) => {
                    machine.replay(record.clone(), Offset(at), *producer, now)
                }
                Written::End(producer, committed) => machine.end_transaction(*producer, *committed),
            }
        }
        machine.loaded(now);
        machine
    }
}
