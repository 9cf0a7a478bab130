//! The active controller's event loop: handles requests, commits their records, then responds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use wire::batch::BatchBuilder;
use wire::ids::{BrokerEpoch, BrokerId, Offset};
use wire::records::metadata::{MetadataRecord, ProducerIdsRecord};

use super::draft::{ApiError, Draft, Rules};
use super::epoch_floor::EpochFloors;
use super::features::bootstrap_with;
use super::growth::{Growth, Share, surely_fits};
use super::sessions::Sessions;
use crate::image::MetadataImage;
use crate::long_work;
use crate::quorum::{Leadership, Member, Proposal};

/// The capacity of the request queue. Senders wait while it is full.
const QUEUE_CAPACITY: usize = 1024;
/// The soft limit on the size of a metadata batch. No more requests are added to a batch once it has this many
/// records.
const BATCH_RECORDS: usize = 4096;

/// The most bytes that a record takes in a batch, besides its value.
const RECORD_OVERHEAD_BYTES: u64 = 16;

/// While there are sessions, the event loop wakes at least this often, to notice its own stalls.
const WAKE_INTERVAL: Duration = Duration::from_millis(500);

/// A turn of the event loop that takes this long is a stall: the process was paused, or a commit was slow.
const STALL: Duration = Duration::from_millis(1500);

/// This controller is not the leader, or lost leadership before the records were committed. Retry on the
/// leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this controller is not the active one")]
pub struct NotController;

/// The active controller's timers.
#[derive(Clone, Copy, Debug)]
pub struct ControllerConfig {
    /// A broker is fenced after this long without a heartbeat.
    pub session_timeout: Duration,
    /// The interval of preferred leader elections, if they are enabled.
    pub balance_interval: Option<Duration>,
}

/// The response to a request, or the reason why there is no room for its records.
type Outcome<A> = Result<Result<A, ApiError>, NotController>;
/// Completes a request once the outcome of its commit is known.
type Reply = Box<dyn FnOnce(Outcome<()>) + Send>;

struct Request {
    decide: Box<dyn FnOnce(&mut Draft<'_>) -> Reply + Send>,
    /// Whether it is refused if the metadata would outgrow the quorum's files.
    must_fit: bool,
}

/// The requests that are committed together.
#[derive(Default)]
struct Batch {
    records: Vec<Vec<u8>>,
    replies: Vec<Reply>,
    /// If the last request may not fit: the number of records before it, and what it adds.
    doubtful: Option<(usize, Growth)>,
}

/// The metadata offsets that brokers have applied, according to their fetches.
type AppliedOffsets = Arc<Mutex<BTreeMap<BrokerId, Offset>>>;

/// A handle to this process's controller task.
#[derive(Debug)]
pub struct Controller {
    requests: mpsc::Sender<Request>,
    followed: AppliedOffsets,
    stop: CancellationToken,
    task: TaskTracker,
}

impl Controller {
    /// Starts the task, which handles requests whenever `member` is the leader.
    #[must_use]
    pub fn start(member: Arc<Member>, rules: Arc<dyn Rules>, config: ControllerConfig) -> Self {
        Self::start_with(member, rules, config, Vec::new())
    }

    /// Like [`Self::start`], but also writes `first_records` in the first metadata batch if this controller
    /// bootstraps a new cluster.
    #[must_use]
    pub fn start_with(
        member: Arc<Member>,
        rules: Arc<dyn Rules>,
        config: ControllerConfig,
        first_records: Vec<MetadataRecord>,
    ) -> Self {
        let (requests, queue) = mpsc::channel(QUEUE_CAPACITY);
        let sessions = Sessions::new(config.session_timeout);
        let followed = AppliedOffsets::default();
        let active = Active {
            member,
            rules,
            config,
            first_records,
            queue,
            sessions,
            followed: Arc::clone(&followed),
            began: Instant::now(),
        };
        let stop = CancellationToken::new();
        let task = TaskTracker::new();
        task.spawn(stop.clone().run_until_cancelled_owned(active.run()));
        Self { requests, followed, stop, task }
    }

    /// Records how far a broker has fetched the metadata log. Controlled shutdown waits until all other brokers have
    /// seen the new partition leaders, and fetch offsets show this sooner than heartbeats, which arrive only every
    /// few seconds.
    pub fn followed(&self, broker: BrokerId, next: Offset) {
        self.followed.lock().insert(broker, next.plus(-1));
    }

    /// Runs `decide` to generate records and a response, and returns the response once the records are
    /// committed.
    ///
    /// # Errors
    /// When this controller is not the leader, or loses leadership before the commit.
    pub async fn decide<A: Send + 'static>(
        &self,
        decide: impl FnOnce(&mut Draft<'_>) -> A + Send + 'static,
    ) -> Result<A, NotController> {
        // Only a request that must fit is refused.
        self.request(decide, false).await?.map_err(|_| NotController)
    }

    /// Like [`decide`](Self::decide), for a request that may add to the metadata. The inner error refuses it as a
    /// whole, because a controller's disk has no room for that.
    ///
    /// # Errors
    /// As [`decide`](Self::decide).
    pub async fn decide_if_it_fits<A: Send + 'static>(
        &self,
        decide: impl FnOnce(&mut Draft<'_>) -> A + Send + 'static,
    ) -> Result<Result<A, ApiError>, NotController> {
        self.request(decide, true).await
    }

    async fn request<A: Send + 'static>(
        &self,
        decide: impl FnOnce(&mut Draft<'_>) -> A + Send + 'static,
        must_fit: bool,
    ) -> Outcome<A> {
        let (reply, response) = oneshot::channel();
        let decide = Box::new(move |draft: &mut Draft<'_>| -> Reply {
            let response = decide(draft);
            // Ignore a failed send, because the caller may have been cancelled.
            Box::new(move |outcome| drop(reply.send(outcome.map(|fitted| fitted.map(|()| response)))))
        });
        self.requests.send(Request { decide, must_fit }).await.map_err(|_| NotController)?;
        wire::reply::receive(response, &self.requests).await.ok_or(NotController)?
    }

    /// Stops processing requests. Waiting callers get NOT_CONTROLLER.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.task.close();
        self.task.wait().await;
    }
}

struct Active {
    member: Arc<Member>,
    rules: Arc<dyn Rules>,
    config: ControllerConfig,
    first_records: Vec<MetadataRecord>,
    queue: mpsc::Receiver<Request>,
    sessions: Sessions,
    followed: AppliedOffsets,
    began: Instant,
}

impl Active {
    async fn run(mut self) {
        let mut leadership = self.member.leadership();
        loop {
            tokio::select! {
                biased;
                led = leadership.wait_for(|leadership| leadership.active) => if led.is_err() { return },
                // This controller is not the leader, so drop the request. That closes its reply channel, and the
                // caller gets `NotController`.
                request = self.queue.recv() => if request.is_some() { continue } else { return },
            }
            self.lead().await;
            if self.queue.is_closed() {
                return;
            }
        }
    }

    /// Handles requests and timers until leadership is lost.
    async fn lead(&mut self) {
        let mut leadership = self.member.leadership();
        let epoch = leadership.borrow().epoch;
        let lost = move |leadership: &Leadership| !leadership.active || leadership.epoch != epoch;

        self.restart_sessions();
        let next_producer_id = self.member.first_producer_id();
        let first_records = self.first_records.clone();
        self.commit(vec![internal_event(move |draft| {
            bootstrap_with(draft, first_records);
            // If the operator forced a new quorum after losing the metadata, skip past all producer ids that the old
            // quorum could have issued. Partitions still hold sequence numbers for those ids, and would drop a new
            // producer's records as duplicates.
            if draft.image().next_producer_id().0 < next_producer_id.0 {
                draft.push(ProducerIdsRecord {
                    broker_id: BrokerId::NONE,
                    broker_epoch: BrokerEpoch(-1),
                    next_producer_id,
                });
            }
        })])
        .await;
        tracing::info!(%epoch, "this controller is the active one");

        let mut balance = self.config.balance_interval.map(|interval| Instant::now() + interval);
        let mut listened_at = self.began.elapsed();
        self.sessions.extend(listened_at);
        loop {
            let wake_by = self.began + listened_at + WAKE_INTERVAL;
            let expiry = self.sessions.next_expiry().map(|expiry| wake_by.min(self.began + expiry));
            let mut requests: Vec<Request> = tokio::select! {
                request = self.queue.recv() => match request {
                    Some(request) => vec![request],
                    None => return,
                },
                () = sleep_until(expiry) => Vec::new(),
                () = sleep_until(balance) => {
                    balance = self.config.balance_interval.map(|interval| Instant::now() + interval);
                    vec![internal_event(|draft| draft.balance_leaders())]
                }
                _ = leadership.wait_for(lost) => return,
            };
            let now = self.began.elapsed();
            if now - std::mem::replace(&mut listened_at, now) >= STALL {
                self.sessions.extend(now);
            }
            while requests.len() < QUEUE_CAPACITY
                && let Ok(request) = self.queue.try_recv()
            {
                requests.push(request);
            }
            // Fence last, and as of this moment, so that every heartbeat that has arrived by now counts.
            if self.sessions.next_expiry().is_some_and(|expiry| expiry <= now) {
                requests.push(internal_event(move |draft| draft.fence_expired_at(now)));
            }
            self.commit(requests).await;
        }
    }

    fn restart_sessions(&mut self) {
        let committed = self.member.log().committed();
        let image = Arc::clone(&committed.borrow().image);
        self.sessions.inherit(&image, self.began.elapsed());
        self.sessions.epoch_floors = EpochFloors::new(&image, self.rules.time(), rand::random());
    }

    /// Handles requests in as few batches as possible, and responds after each batch is committed.
    async fn commit(&mut self, requests: Vec<Request>) {
        let mut requests = requests.into_iter().peekable();
        while requests.peek().is_some() {
            let (image, base) = {
                let committed = self.member.log().committed();
                let committed = committed.borrow();
                (Arc::clone(&committed.image), committed.end)
            };
            let followed = std::mem::take(&mut *self.followed.lock());
            followed.into_iter().for_each(|(broker, applied)| self.sessions.note_applied(broker, applied));

            let Batch { mut records, mut replies, doubtful } =
                long_work::over_partitions(&image, || self.draft(&image, base, &mut requests));

            if let Some((earlier, growth)) = doubtful
                && let Err(refusal) = growth.make_room(&self.member).await
                && let Some(reply) = replies.pop()
            {
                tracing::debug!(reason = refusal.message, "refused to add to the metadata");
                records.truncate(earlier);
                reply(Ok(Err(refusal)));
            }

            let size_bytes = records.iter().map(Vec::len).sum();
            let committed = match long_work::over_records(size_bytes, || proposal(base, &records)) {
                Some(proposal) => self.member.propose(proposal).await.map(|committed_end| {
                    // The records must land at the predicted offsets, because broker epochs are derived from them.
                    debug_assert_eq!(
                        committed_end,
                        base.plus(records.len() as i64),
                        "records are committed at the offsets of their draft"
                    );
                }),
                None => Ok(()),
            };
            replies.into_iter().for_each(|reply| reply(committed.map(Ok).map_err(|_| NotController)));
        }
    }

    /// Handles requests until the batch is large, or may not fit into the quorum's files.
    fn draft(
        &mut self,
        image: &MetadataImage,
        base: Offset,
        requests: &mut impl Iterator<Item = Request>,
    ) -> Batch {
        let now = self.began.elapsed();
        let mut draft = Draft::new(image.clone(), base, &mut self.sessions, &*self.rules, now);
        let mut batch = Batch::default();
        let mut batch_bytes = 0;
        while batch.records.len() < BATCH_RECORDS
            && batch.doubtful.is_none()
            && let Some(Request { decide, must_fit }) = requests.next()
        {
            let before = if must_fit { Some(draft.image().clone()) } else { None };
            batch.replies.push(decide(&mut draft));

            let earlier = batch.records.len();
            let added = draft.records().get(earlier..).unwrap_or_default();
            for record in added.iter().map(MetadataRecord::encode) {
                batch_bytes += record.len() as u64 + RECORD_OVERHEAD_BYTES;
                batch.records.push(record);
            }
            if let Some(before) = before
                && !added.is_empty()
            {
                let share = Share::of(added, draft.image());
                if !surely_fits(&self.member, batch_bytes, share) {
                    let after = draft.image().clone();
                    batch.doubtful = Some((earlier, Growth { before, after, batch_bytes, share }));
                }
            }
        }
        batch
    }
}

/// Wraps an action that the controller starts itself as a request that sends no response.
fn internal_event(action: impl FnOnce(&mut Draft<'_>) + Send + 'static) -> Request {
    let decide = Box::new(|draft: &mut Draft<'_>| -> Reply {
        action(draft);
        Box::new(|_| {})
    });
    Request { decide, must_fit: false }
}

async fn sleep_until(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}

fn proposal(base: Offset, records: &[Vec<u8>]) -> Option<Proposal> {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis());
    let now_ms = i64::try_from(now_ms).unwrap_or_default();
    let mut batch = BatchBuilder::new(base);
    records.iter().for_each(|record| batch.append(now_ms, None, Some(record)));
    (!records.is_empty()).then(|| Proposal { base_offset: base.0, batch: batch.build() })
}
