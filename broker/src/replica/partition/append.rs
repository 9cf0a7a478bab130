//! A leader's appends: admission, queuing, and the wait for acknowledgements.
//!
//! Waits that an append may not need are boxed, to keep its futures small.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use storage::{Appended, Incoming, Origin};
use tokio::sync::Notify;
use tokio::time::Instant;
use wire::ids::{LeaderEpoch, Offset};

use super::Partition;
use crate::replica::error::ReplicaError;
use crate::replica::purgatory::Awaited;
use crate::replica::role::{Event, Role};

/// The replicas that must have a batch before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// The leader.
    Leader,
    /// All in-sync replicas, and at least `min.insync.replicas`. Holds the request's deadline.
    All(Instant),
}

/// The pending result of a queued append.
pub type Appending = BoxFuture<'static, Result<Appended, ReplicaError>>;

impl Partition {
    /// Appends as the leader, and waits for the acknowledgements that `acks` requires.
    ///
    /// # Errors
    /// See [`ReplicaError`]. After [`ReplicaError::NotCommitted`] the records are in the log.
    pub async fn append(
        self: &Arc<Self>,
        batches: impl Into<Incoming>,
        origin: Origin,
        acks: Acks,
    ) -> Result<Appended, ReplicaError> {
        self.queue(batches, origin, acks).await?.await
    }

    /// Like [`append`](Self::append), but returns once the batches are queued, which fixes their order in the
    /// log. They are written even if the returned future is dropped.
    ///
    /// # Errors
    /// When this replica is not the leader, or its directory accepts no appends. The returned future reports
    /// all other errors.
    pub async fn queue(
        self: &Arc<Self>,
        batches: impl Into<Incoming>,
        origin: Origin,
        acks: Acks,
    ) -> Result<Appending, ReplicaError> {
        self.queue_or_confirm(None, &batches.into(), origin, acks).await
    }

    /// Like [`queue_in`](Self::queue_in), but a full disk does not refuse the retry of a committed batch.
    pub(crate) async fn queue_or_confirm(
        self: &Arc<Self>,
        only: Option<LeaderEpoch>,
        batches: &Incoming,
        origin: Origin,
        acks: Acks,
    ) -> Result<Appending, ReplicaError> {
        let refusal = match self.queue_in(only, batches, origin, acks).await {
            Err(refusal) if origin == Origin::Client && self.lacks_space() => refusal,
            queued => return queued,
        };
        // If the rejected write is a retry of a batch that is already committed, acknowledge it anyway, since that
        // needs no disk space. Otherwise the producer could keep retrying until retention deletes the batch, and a
        // new leader that never saw the batch would append a duplicate.
        let duplicate = Box::pin(self.log.find_duplicate(batches.clone())).await;
        let is_committed =
            |it: &Appended| self.leading(|leader| leader.high_watermark() > it.last_offset) == Some(true);
        match duplicate {
            Some(appended) if is_committed(&appended) => Ok(std::future::ready(Ok(appended)).boxed()),
            _ => Err(refusal),
        }
    }

    /// Whether this replica leads, and refuses producers because of a full disk.
    pub(crate) fn lacks_space(&self) -> bool {
        let is_saturated = self.log.is_saturated();
        self.leading(|leader| is_saturated || leader.too_few_with_space().is_some()).unwrap_or_default()
    }

    /// Like [`append`](Self::append), but only in the given leader epoch. A coordinator needs this, because
    /// its state is valid only for the epoch in which it loaded the log.
    ///
    /// # Errors
    /// As [`append`](Self::append), and when the leader epoch has changed.
    pub async fn append_in(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
        batches: Bytes,
        origin: Origin,
        acks: Acks,
    ) -> Result<Appended, ReplicaError> {
        self.queue_in(Some(epoch), &batches.into(), origin, acks).await?.await
    }

    /// Queues an append. If `only` is given, it must be the current leader epoch.
    pub(crate) async fn queue_in(
        self: &Arc<Self>,
        only: Option<LeaderEpoch>,
        batches: &Incoming,
        origin: Origin,
        acks: Acks,
    ) -> Result<Appending, ReplicaError> {
        let in_flight = match Arc::clone(&self.appends).try_read_owned() {
            Ok(in_flight) => in_flight,
            Err(_) => Box::pin(self.log.unless_stalled(Arc::clone(&self.appends).read_owned())).await?,
        };
        let epoch = self.admit(origin, acks)?;
        if only.is_some_and(|only| only != epoch) {
            return Err(ReplicaError::NotLeader);
        }
        let permit = self.log.append_permit(batches, origin).await?;

        let leader = Arc::clone(self);
        let bytes = batches.size_bytes();
        let on_written = move |appended: &Result<Appended, _>| {
            if let Ok(appended) = appended {
                leader.traffic.add_produced(bytes, appended.last_offset.0 - appended.first_offset.0 + 1);
                leader.step(Event::Appended { end: leader.log.end_offset(), now: Instant::now() });
            }
            drop(in_flight);
        };
        let mut append = permit.queue(epoch, on_written);
        let leader = Arc::clone(self);
        Ok(Box::pin(async move {
            let appended = append.written().await?;
            if let Acks::All(deadline) = acks
                && !leader.is_committed(appended.last_offset, epoch)?
            {
                Box::pin(leader.committed(appended.last_offset, epoch, deadline)).await?;
            }
            Ok(appended)
        }))
    }

    /// Waits until every append that has been queued has been written or has failed.
    pub(crate) async fn until_appends_end(&self) {
        drop(self.appends.write().await);
    }

    /// Checks that this replica leads and has enough in-sync replicas. Returns the leader epoch.
    fn admit(&self, origin: Origin, acks: Acks) -> Result<LeaderEpoch, ReplicaError> {
        let role = self.role();
        let leader = match &*role {
            Role::Leader(leader) => leader,
            Role::Impaired(why, _) => return Err(why.clone().into()),
            Role::Idle | Role::Follower(_) => return Err(ReplicaError::NotLeader),
        };

        let is_producer = origin == Origin::Client;
        let in_sync = if is_producer && let Some(with_space) = leader.too_few_with_space() {
            with_space
        } else if matches!(acks, Acks::All(_)) && !leader.has_min_isr() {
            leader.isr().len()
        } else {
            return Ok(leader.epoch());
        };
        let needed = leader.min_isr();
        drop(role);

        // Report a full directory rather than NOT_ENOUGH_REPLICAS, because it is the cause that the user can act
        // on.
        if is_producer && let Some(unavailable) = self.log.unavailable() {
            return Err(unavailable.into());
        }
        Err(ReplicaError::TooFewInSync { in_sync, needed })
    }

    /// Waits until the record at `last` is committed.
    async fn committed(
        &self,
        last: Offset,
        epoch: LeaderEpoch,
        deadline: Instant,
    ) -> Result<(), ReplicaError> {
        let notify = Arc::new(Notify::new());
        loop {
            let _watcher = self.purgatory.enter(Awaited::HighWatermark(last), &notify);
            if self.is_committed(last, epoch)? {
                return Ok(());
            }
            if tokio::time::timeout_at(deadline, notify.notified()).await.is_err() {
                return Err(ReplicaError::NotCommitted);
            }
        }
    }

    fn is_committed(&self, last: Offset, epoch: LeaderEpoch) -> Result<bool, ReplicaError> {
        let role = self.role();
        let leader =
            role.leadership().filter(|leader| leader.epoch() == epoch).ok_or(ReplicaError::NotLeader)?;
        Ok(leader.high_watermark() > last)
    }
}
