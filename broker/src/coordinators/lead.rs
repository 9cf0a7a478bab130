//! A coordinator's task while its broker leads the partition: it loads the log, then appends to it.

use std::sync::Arc;
use std::time::Duration;

use coordinator::journal::{AppendError, Appended, CoordinatorShard};
use kafka_protocol::ResponseError;
use storage::{Incoming, Origin, PartitionError, State, now_ms};
use tokio::time::Instant;
use wire::batch::{BatchError, Batches, RecordError};
use wire::ids::{LeaderEpoch, Offset};

use super::batches::{pack, replay};
use super::clock::Clock;
use super::load_memory::{LoadMemory, READ_BYTES};
use super::shard::Shard;
use crate::join::join_all;
use crate::replica::{Acks, Partition, ReplicaError};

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

/// An append has failed in a way that may have left its records in the log. The state machine can neither keep nor
/// undo them, so it must be loaded again.
#[derive(Debug, thiserror::Error)]
#[error("the outcome of a write is unknown: {0}")]
pub(super) struct UnknownOutcome(ReplicaError);

/// Replays the partition's log, including its uncommitted end, and returns its end offset.
pub(super) async fn load(
    machine: &mut impl CoordinatorShard,
    replica: &Partition,
    clock: Clock,
    memory: &LoadMemory,
) -> Result<Offset, LoadError> {
    replica.until_appends_end().await;
    let log = replica.log();
    let began = Instant::now();
    let mut next = log.start_offset();
    let end = log.end_offset();
    machine.set_wall_offset(clock.wall_offset());
    machine.set_batch_bytes_max(batch_bytes_max(replica));
    while next < end {
        let from = next;
        let _memory = memory.reserve(log.directory()).await;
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
    Ok(end)
}

/// Waits until the records before `end` are committed.
pub(super) async fn until_committed(replica: &Partition, end: Offset) {
    while replica.log().high_watermark() < end {
        tokio::time::sleep(COMMIT_POLL_INTERVAL).await;
    }
}

/// Waits until the records before `end` are committed, or cannot be because fewer than `min.insync.replicas` are in
/// sync. Returns whether they are committed.
pub(super) async fn until_committed_or_stuck(replica: &Partition, end: Offset) -> bool {
    while replica.log().high_watermark() < end {
        if replica.leading(|leader| leader.has_min_isr()) == Some(false) {
            return false;
        }
        tokio::time::sleep(COMMIT_POLL_INTERVAL).await;
    }
    true
}

/// The size of the largest batch that the log accepts.
fn batch_bytes_max(replica: &Partition) -> usize {
    let config = replica.log().config().unwrap_or_default();
    config.max_message_bytes.min(usize::try_from(config.segment_bytes).unwrap_or(usize::MAX))
}

/// Fires due timers and appends the state machine's entries, until it has none left.
pub(super) async fn write<M: CoordinatorShard>(
    shard: &Shard<M>,
    replica: &Arc<Partition>,
    epoch: LeaderEpoch,
) -> Result<(), UnknownOutcome> {
    loop {
        let bytes_max = batch_bytes_max(replica);
        let (packs, has_background_work) = shard.with(|machine, now| {
            machine.set_batch_bytes_max(bytes_max);
            if machine.deadline().is_some_and(|at| at <= now) {
                machine.tick(now);
            }
            let packs = pack::<M>(machine.take_entries(), bytes_max, replica.log().is_saturated(), now_ms());
            (packs, machine.has_errands())
        });
        if has_background_work {
            shard.background_work.notify_one();
        }
        if packs.is_empty() {
            return Ok(());
        }
        // The batches reach the log in the order of `packs`, because `join_all` first polls its futures in order.
        let appends = packs.iter().map(|pack| append(shard, replica, pack.incoming(), pack.origin, epoch));
        let outcomes = join_all(appends).await;
        let mut unknown = None;
        shard.with(|machine, now| {
            for (pack, outcome) in packs.into_iter().zip(outcomes) {
                // From an unknown outcome on, the state machine only sends its clients away before it is discarded.
                let outcome = match outcome {
                    Ok(outcome) if unknown.is_none() => outcome,
                    outcome => {
                        unknown = unknown.take().or(outcome.err());
                        Err(AppendError::NotLeader)
                    }
                };
                for (at, then) in pack.completions {
                    machine.appended(then, outcome.map(|first| first.plus(at)), now);
                }
            }
        });
        if let Some(unknown) = unknown {
            return Err(unknown);
        }
    }
}

/// Whether a queued append that has failed with `error` has certainly left nothing in the log.
fn is_refusal(error: &ReplicaError) -> bool {
    match error {
        ReplicaError::Log(PartitionError::Append(_)) => true,
        ReplicaError::Log(PartitionError::Unavailable(why)) => why.state != State::Offline,
        _ => false,
    }
}

async fn append<M: CoordinatorShard>(
    shard: &Shard<M>,
    replica: &Arc<Partition>,
    batch: Incoming,
    origin: Origin,
    epoch: LeaderEpoch,
) -> Result<Appended, UnknownOutcome> {
    let acks = Acks::All(Instant::now() + WAIT_TIMEOUT);
    let error = match replica.queue_in(Some(epoch), &batch, origin, acks).await {
        Ok(queued) => match queued.await {
            Ok(appended) => {
                shard.record_write(None);
                return Ok(Ok(appended.first_offset));
            }
            Err(error) if is_refusal(&error) => error,
            Err(error) => return Err(UnknownOutcome(error)),
        },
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
        // `Fenced` would tell the sender that the transaction has ended. WriteTxnMarkers finds the cause in the log.
        ResponseError::TransactionCoordinatorFenced => return Ok(Err(AppendError::NotLeader)),
        _ => AppendError::NotLeader,
    };
    // Record only the failures that reflect the coordinator's health. `TooLarge` and `Fenced` concern a single
    // request.
    if matches!(refusal, AppendError::Unavailable | AppendError::NotLeader) {
        shard.record_write(Some(error.to_string()));
    }
    Ok(Err(refusal))
}
