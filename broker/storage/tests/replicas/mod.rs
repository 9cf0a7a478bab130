//! Short histories of one or two replicas, in which damage, repair, compaction and moves meet.

mod compaction;
mod epochs;
mod machine;
mod moves;
mod repair;
mod replica;
mod transactions;

use std::fs;

use machine::{Machine, ready};
use replica::*;
use storage::simulation::Task;
use storage::{Origin, Unsupplied};
use wire::ids::{LeaderEpoch, Offset};

const NONE: [i64; 0] = [];

/// Writes a record with key 0 at offset 1, and ends its life at offset 4: with an abort marker, or else a tombstone.
fn write_obsolete(replica: &Replica, aborts: bool) {
    replica.put(&[1]);
    replica.send(if aborts { 2 } else { 0 }, 0, &[0]);
    replica.put(&[2, 3]);
    if aborts {
        replica.end(2, false);
    } else {
        replica.append(batch(0, 0, &[0], None), Origin::Client);
    }
    replica.put(&[4]);
}
