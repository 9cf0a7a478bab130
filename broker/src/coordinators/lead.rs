//! A coordinator's task while its broker leads the partition: it loads the log, then appends to it.

use std::sync::Arc;
use std::time::Duration;

use coordinator::journal::{AppendError, Appended, CoordinatorShard};
use kafka_protocol::ResponseError;
use storage::{Incoming, Origin, now_ms};
use tokio::time::Instant;
use wire::batch::{BatchError, Batches, RecordError};
use wire::ids::LeaderEpoch;

use super::batches::{pack, replay};
use super::clock::Clock;
use super::shard::Shard;
use crate::join::join_all;
use crate::replica::{Acks, Partition, ReplicaError};

/// The size of one read during loading.
const READ_BYTES: usize = 4 << 20;

const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The timeout for an append to be committed, which is effectively infinite. An append that timed out could still be
/// committed later, so the coordinator instead waits until it is committed or the leader epoch changes.
const WAIT_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The reason why a coordinator failed to load. Loading is retried.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error(transparent)]
    Read(#[from] ReplicaError),
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// Replays the partition's log, including its uncommitted end.
pub(super) async fn load(
    machine: &mut impl CoordinatorShard,
    replica: &Partition,
    clock: Clock,
) -> Result<(), LoadError> {
    let log = replica.log();
    let began = Instant::now();
    let mut next = log.start_offset();
    let end = log.end_offset();
    machine.set_wall_offset(clock.wall_offset());
    while next < end {
        let from = next;
        let read = log.read(next, READ_BYTES, end, true).await.map_err(ReplicaError::from)?;
        for batch in Batches::new(read.into_bytes()) {
            let batch = batch?;
            replay(machine, &batch, clock.now())?;
            next = batch.header.next_offset();
        }
        if next == from {
            break;
        }
        tracing::debug!(partition = %replica.name(), %next, %end, "loading a coordinator");
    }
    tracing::debug!(partition = %replica.name(), %end, elapsed = ?began.elapsed(), "coordinator loaded");
    Ok(())
}

/// Waits until the loaded records are committed. Otherwise the coordinator could respond based on records that are
/// lost in the next leader election.
///
/// Returns early if the ISR is smaller than `min.insync.replicas`. The high watermark cannot advance in that state,
/// and waiting would keep the coordinator from serving even reads.
pub(super) async fn until_committed(replica: &Partition) {
    let end = replica.log().end_offset();
    while replica.log().high_watermark() < end
        && replica.leading(|leader| leader.has_min_isr()) != Some(false)
    {
        tokio::time::sleep(COMMIT_POLL_INTERVAL).await;
    }
}

/// Fires due timers and appends the state machine's entries, until it has none left.
pub(super) async fn write<M: CoordinatorShard>(
    shard: &Shard<M>,
    replica: &Arc<Partition>,
    epoch: LeaderEpoch,
) {
    loop {
        let (packs, has_background_work) = shard.with(|machine, now| {
            if machine.deadline().is_some_and(|at| at <= now) {
                machine.tick(now);
            }
            (pack::<M>(machine.take_entries(), replica.log().is_saturated(), now_ms()), machine.has_errands())
        });
        if has_background_work {
            shard.background_work.notify_one();
        }
        if packs.is_empty() {
            return;
        }
        // The batches reach the log in the order of `packs`, because `join_all` first polls its futures in order.
        let appends = packs.iter().map(|pack| append(shard, replica, pack.incoming(), pack.origin, epoch));
        let outcomes = join_all(appends).await;
        shard.with(|machine, now| {
            for (pack, outcome) in packs.into_iter().zip(outcomes) {
                for (at, then) in pack.completions {
                    machine.appended(then, outcome.map(|first| first.plus(at)), now);
                }
            }
        });
    }
}

async fn append<M: CoordinatorShard>(
    shard: &Shard<M>,
    replica: &Arc<Partition>,
    batch: Incoming,
    origin: Origin,
    epoch: LeaderEpoch,
) -> Appended {
    let acks = Acks::All(Instant::now() + WAIT_TIMEOUT);
    let appended =
        async { replica.queue_in(Some(epoch), &batch, origin, acks).await?.acknowledged().await }.await;
    let error = match appended {
        Ok(appended) => {
            shard.record_write(None);
            return Ok(appended.first_offset);
        }
        Err(error) => error,
    };

    tracing::debug!(partition = %replica.name(), %error, "cannot append coordinator records");
    let refusal = match error.response_error() {
        ResponseError::NotEnoughReplicas => AppendError::Unavailable,
        // Report a full disk as `Unavailable` rather than `NotLeader`, because this broker remains the
        // coordinator.
        ResponseError::KafkaStorageError if replica.log().is_saturated() => AppendError::Unavailable,
        ResponseError::MessageTooLarge | ResponseError::RecordListTooLarge => AppendError::TooLarge,
        ResponseError::InvalidProducerEpoch => AppendError::Fenced,
        _ => AppendError::NotLeader,
    };
    // Record only the failures that reflect the coordinator's health. `TooLarge` and `Fenced` concern a single
    // request.
    if matches!(refusal, AppendError::Unavailable | AppendError::NotLeader) {
        shard.record_write(Some(error.to_string()));
    }
    Err(refusal)
}
