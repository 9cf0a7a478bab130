//! ShareFetch: acknowledges a member's earlier records, and acquires new ones.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt as _, Stream, StreamExt as _};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ShareFetchResponse as Response;
use kafka_protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, PartitionData, ShareFetchableTopicResponse,
};
use security::acl::Operation::Read;
use tokio::sync::Notify;
use tokio::time::Instant;
use wire::ids::TopicId;
use wire::messages::{ShareFetchRequest, ShareFetchResponse};

use super::{COORDINATOR_TIMEOUT, SessionRequest, by_topic, current_leader, given, member};
use crate::api::broker::Broker;
use crate::api::policy::Access;
use crate::api::policy::refusal::extract;
use crate::join::join_all;
use crate::network::{Answer, ReadMemory, RequestContext};
use crate::quotas::Quota;
use crate::share::{AcquiredBatches, SessionAction, Shared, Wanted};

/// The limit on records if the request sets none.
const RECORDS_MAX: i32 = 500;

/// The most that is read of one partition. Clients allow 50 MiB, and then acquire only a few hundred records of it.
const READ_BYTES_MAX: usize = 8 << 20;

/// The acquire mode in which the record limit applies even in the middle of a batch.
const RECORD_LIMIT: i8 = 1;

/// The first version in which locks can be renewed.
const WITH_RENEWAL: i16 = 2;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: ShareFetchRequest,
) -> Answer<ShareFetchResponse> {
    let access = broker.authorization.access(context);
    let broker = Arc::clone(broker);
    let context = context.clone();
    let response = async move {
        let memory = ReadMemory::for_records(&broker.admission);
        let response = fetch(&broker, context.peer, context.api_version, access, request, &memory).await;
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        context.charge(
            Quota::Fetch,
            partitions.filter_map(|it| it.records.as_ref()).map(bytes::Bytes::len).sum(),
        );
        ShareFetchResponse(response.with_throttle_time_ms(context.throttle.time_ms()))
    };
    Answer::Later(response.boxed())
}

/// The result for one partition.
#[derive(Default)]
struct Outcome {
    acknowledged: Option<Result<(), ResponseError>>,
    fetched: Option<Result<AcquiredBatches, ResponseError>>,
}

async fn fetch(
    broker: &Broker,
    peer: SocketAddr,
    version: i16,
    access: Access,
    request: ShareFetchRequest,
    memory: &ReadMemory,
) -> Response {
    let limits = [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms];
    if request.is_renew_ack && limits != [0; 4] {
        let message =
            "A request that renews locks must have 0 for MaxBytes, MinBytes, MaxRecords and MaxWaitMs.";
        return Response::default()
            .with_error_code(ResponseError::InvalidRequest.code())
            .with_error_message(Some(message.into()));
    }

    let now = Instant::now();
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or_default());
    let wanted = Wanted {
        bytes_max: usize::try_from(request.max_bytes.min(broker.config.fetch_max_bytes)).unwrap_or_default(),
        records_max: if request.max_records > 0 { request.max_records } else { RECORDS_MAX }.into(),
        is_limit_strict: request.share_acquire_mode == RECORD_LIMIT,
        batch_size: request.batch_size.max(1).into(),
    };

    let requested = requested(peer, version, access, request);
    let turn = match requested.begin(broker, true) {
        Ok(turn) => turn,
        Err(error) => return Response::default().with_error_code(error.code()),
    };

    let mut outcomes = BTreeMap::<Shared, Outcome>::new();
    for (partition, acknowledged) in requested.acknowledge(broker).await {
        outcomes.entry(partition).or_default().acknowledged = Some(acknowledged);
    }

    match turn {
        SessionAction::End(partitions) => requested.end(broker, partitions).await,
        SessionAction::Read { mut partitions, added } => {
            let denied = remove_denied(&requested.access, &mut partitions);
            let deadline = if partitions.is_empty() && !denied.is_empty() { now } else { now + wait };
            let added = Vec::from_iter(partitions.iter().copied().filter(|it| added.contains(it)));
            check(broker, &requested, &added).await;
            if requested.epoch == 0 {
                // The first response of a session also names the partitions that have no records.
                for partition in partitions.iter().filter(|_| wanted.bytes_max > 0) {
                    outcomes.entry(*partition).or_default();
                }
            }
            for (partition, fetched) in read(broker, &requested, &partitions, wanted, deadline, memory)
                .await
                .into_iter()
                .chain(denied)
            {
                outcomes.entry(partition).or_default().fetched = Some(fetched);
            }
        }
    }

    let topic = |topic: TopicId| ShareFetchableTopicResponse::default().with_topic_id(topic.0);
    let topics = by_topic(outcomes.into_iter().collect(), topic, |topic, index, outcome| {
        topic.partitions.push(partition_data(index, outcome));
    });
    Response::default()
        .with_acquisition_lock_timeout_ms(broker.shares.lock_ms(&requested.member.group_id))
        .with_responses(topics)
}

/// Removes the partitions of a session that the member may not read now, and returns their errors.
fn remove_denied(
    access: &Access,
    partitions: &mut Vec<Shared>,
) -> Vec<(Shared, Result<AcquiredBatches, ResponseError>)> {
    extract(
        partitions,
        |partition| access.check_topic_id(Read, partition.0),
        |partition, error| (*partition, Err(error)),
    )
}

fn requested(peer: SocketAddr, version: i16, access: Access, request: ShareFetchRequest) -> SessionRequest {
    let forgotten = request
        .forgotten_topics_data
        .into_iter()
        .flat_map(|topic| topic.partitions.into_iter().map(move |partition| (topic.topic_id, partition)));
    SessionRequest {
        peer,
        access,
        member: member(request.group_id, request.member_id),
        epoch: request.share_session_epoch,
        given: given(request.topics),
        forgotten: forgotten.collect(),
        can_renew: version >= WITH_RENEWAL,
        deadline: Instant::now() + COORDINATOR_TIMEOUT,
    }
}

/// Unloads the share partitions whose offsets have been reset since this broker loaded them, so that their stale
/// state is not used.
async fn check(broker: &Broker, requested: &SessionRequest, partitions: &[Shared]) {
    let checks = partitions.iter().map(async |partition| {
        if let Some(open) = broker.shares.find(&requested.member.group_id, *partition).await
            && let Err(error) = open.check(&broker.shares).await
        {
            tracing::debug!(group = %requested.member.group_id, %error, "cannot read the share partition's state");
        }
    });
    // Stale state that is missed here is fenced at its next write.
    let _ = tokio::time::timeout_at(requested.deadline, join_all(checks)).await;
}

/// Reads until there are records or errors to return, or the deadline passes.
async fn read(
    broker: &Broker,
    requested: &SessionRequest,
    partitions: &[Shared],
    wanted: Wanted,
    deadline: Instant,
    memory: &ReadMemory,
) -> Vec<(Shared, Result<AcquiredBatches, ResponseError>)> {
    let notify = Arc::new(Notify::new());
    let mut over = false;
    loop {
        let mut results = Vec::new();
        let mut watchers = Vec::new();
        let mut left = wanted;
        let mut opening = broker.shares.open_all(&requested.member.group_id, partitions);
        while left.bytes_max > 0 && left.records_max > 0 {
            // Wait for another share partition to initialize only if there are no results yet. Otherwise take only
            // the ones that are ready, so that the response is not delayed.
            let next = if results.is_empty() {
                next_open(&mut opening, &notify, deadline).await
            } else {
                opening.next().now_or_never().flatten()
            };
            let Some((partition, open)) = next else { break };
            let fetched = match open {
                Ok(open) => {
                    // Register the watcher before reading, so a concurrent append is not missed.
                    watchers.push(open.wait(&notify));
                    let granted_bytes = memory.reserve(left.bytes_max.min(READ_BYTES_MAX));
                    let bytes_max = left.bytes_max.min(granted_bytes.max(ReadMemory::FIRST_READ_BYTES));
                    if granted_bytes < bytes_max && !results.is_empty() {
                        break;
                    }
                    let member = &requested.member.member_id;
                    let fetched = open.fetch(&broker.shares, member, Wanted { bytes_max, ..left }).await;
                    let acquired = fetched.as_ref().ok().and_then(Option::as_ref);
                    memory.settle(granted_bytes, acquired.map_or(0, |acquired| acquired.records.len()));
                    fetched
                }
                Err(error) => Err(error),
            };
            if let Ok(Some(batch_size)) = &fetched {
                left.bytes_max = left.bytes_max.saturating_sub(batch_size.records.len());
                left.records_max -= batch_size.count();
                broker.shares.sessions.served(&requested.member, &partition);
            }
            results.extend(fetched.transpose().map(|fetched| (partition, fetched)));
        }
        if over || !results.is_empty() {
            return results;
        }
        over = tokio::time::timeout_at(deadline, notify.notified()).await.is_err();
    }
}

/// Waits for the next share partition to initialize. Gives up at the deadline, or when an already open partition
/// gets new records.
async fn next_open<T>(
    opening: &mut (impl Stream<Item = T> + Unpin),
    notify: &Notify,
    deadline: Instant,
) -> Option<T> {
    tokio::select! {
        biased;
        next = opening.next() => next,
        () = notify.notified() => {
            // Put the consumed notification back, so that the loop in `read` also wakes up and fetches the new
            // records.
            notify.notify_one();
            None
        }
        () = tokio::time::sleep_until(deadline) => None,
    }
}

fn partition_data(index: i32, Outcome { acknowledged, fetched }: Outcome) -> PartitionData {
    let code = |outcome: Option<ResponseError>| outcome.map_or(0, |error| error.code());
    let errors = [
        acknowledged.and_then(Result::err),
        fetched.as_ref().and_then(|fetched| fetched.as_ref().err().copied()),
    ];
    let leader = errors.map(|error| current_leader(code(error))).into_iter().min().unwrap_or(0);
    let data = PartitionData::default()
        .with_partition_index(index)
        .with_current_leader(LeaderIdAndEpoch::default().with_leader_id(leader).with_leader_epoch(leader))
        .with_acknowledge_error_code(code(acknowledged.and_then(Result::err)))
        .with_records(Some(bytes::Bytes::new()));
    match fetched {
        None => data,
        Some(Err(error)) => data.with_error_code(error.code()),
        Some(Ok(AcquiredBatches { acquired, records })) => {
            let acquired = acquired.iter().map(|acquired| {
                AcquiredRecords::default()
                    .with_first_offset(acquired.first.0)
                    .with_last_offset(acquired.last.0)
                    .with_delivery_count(acquired.deliveries)
            });
            data.with_records(Some(records)).with_acquired_records(acquired.collect())
        }
    }
}
