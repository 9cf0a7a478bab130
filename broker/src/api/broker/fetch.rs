//! Fetch, for consumers and followers.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint};
use kafka_protocol::messages::{FetchRequest, FetchResponse, TopicName};
use security::acl::Operation::{ClusterAction, Read};
use security::acl::Resource;
use storage::StoredRecords;
use tokio::time::Instant;
use wire::ids::{BrokerEpoch, BrokerId, TopicId};

use crate::api::broker::Broker;
use crate::api::policy::Access;
use crate::api::policy::refusal::refused_partition;
use crate::network::{Answer, Frame, ReadMemory, Reply, RequestContext, timed};
use crate::quotas::Quota;
use crate::replica::DEBUGGING_REPLICA;
use crate::replica::fetch::{Fetch, Follower, Reader, Responses, Wanted};

/// The first version whose clients all know KAFKA_STORAGE_ERROR.
const WITH_STORAGE_ERROR: i16 = 6;
/// The first version whose consumers can read from a follower (KIP-392). Others reset their offset if it lags.
const FROM_FOLLOWERS: i16 = 11;
/// The first version that names topics by id.
const BY_TOPIC_ID: i16 = 13;
/// The first version that names a partition's new leader (KIP-951).
const WITH_LEADERS: i16 = 16;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: FetchRequest,
) -> Answer<FetchResponse> {
    let now = Instant::now();
    let reader = reader(&request);
    let mut fetch = Fetch {
        reader,
        is_leader_only: matches!(reader, Reader::Follower(_)) || context.api_version < FROM_FOLLOWERS,
        deadline: now + Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or_default()),
        bytes_min: usize::try_from(request.min_bytes).unwrap_or_default(),
        bytes_max: usize::try_from(request.max_bytes.min(broker.config.fetch_max_bytes)).unwrap_or_default(),
        rack: request.rack_id.to_string(),
        uses_topic_ids: context.api_version >= BY_TOPIC_ID,
        memory: ReadMemory::for_records(&broker.admission),
    };
    if let Reader::Follower(follower) = fetch.reader {
        return follow(broker, context, fetch, follower, request);
    }

    let request_time = context.request_time();
    if let Some(account) = context.account(Quota::Fetch) {
        context.charge(Quota::Fetch, 0);
        // If the client is over its quota, answer a full fetch with the throttle time and no records. Throttling only
        // delays the next request on the same connection, so a client could otherwise bypass it by reconnecting. An
        // incremental fetch has already been delayed on its connection, and is served.
        let throttle_time_ms = context.throttle.time_ms();
        let is_full_fetch = request.session_epoch <= 0;
        if throttle_time_ms > 0 && is_full_fetch {
            return FetchResponse::default().with_throttle_time_ms(throttle_time_ms).into();
        }
        fetch.bytes_max = fetch.bytes_max.min(account.per_second() as usize);
        fetch.bytes_min = fetch.bytes_min.min(fetch.bytes_max);
    }

    let mut session = match broker.fetch_sessions.begin(request, fetch.uses_topic_ids, now) {
        Ok(session) => session,
        Err(error) => return FetchResponse::default().with_error_code(error.code()).into(),
    };

    let broker = Arc::clone(broker);
    let context = context.clone();
    let frame = async move {
        let refused =
            remove_denied(&broker.authorization.access(&context), fetch.reader, &mut session.wanted);
        let mut responses = fetch.run(&broker.replicas, &session.wanted).await;
        responses.extend(refused);
        broker.fetch_sessions.responses(&session, &mut responses);
        if context.api_version < WITH_STORAGE_ERROR {
            replace_storage_errors(&mut responses);
        }

        let leaders = name_leaders(&broker, context.api_version, &mut responses);
        let (topics, records) = by_topic(responses);
        context.charge(Quota::Fetch, records.iter().map(StoredRecords::size_bytes).sum());
        let response = FetchResponse::default()
            .with_session_id(session.session_id)
            .with_throttle_time_ms(context.throttle.time_ms())
            .with_node_endpoints(endpoints(&broker, &context.listener, leaders))
            .with_responses(topics);
        broker.request_errors.record(&context, &response);
        Frame::spliced::<FetchRequest>(&context, &response, records)
    };

    // Start the fetch only when its response is next in line on the connection. A fetch started earlier could be
    // suspended behind a response that a slow client is not reading, while still holding a slot in the log
    // directory's read queue.
    Answer::Encoded(Reply::Later(timed(request_time, frame).boxed()))
}

/// Removes the partitions that the client may not read, and returns their errors.
fn remove_denied(access: &Access, reader: Reader, wanted: &mut Vec<Wanted>) -> Responses {
    let mut refused = Responses::new();
    // Skip the topic ACL checks for a broker that is repairing a damaged log from this replica. It is recognized by
    // the debugging replica id together with the `ClusterAction` permission.
    let is_repair = reader == Reader::Debugging && access.allows_quietly(ClusterAction, Resource::CLUSTER);
    if access.image().is_none() || is_repair {
        return refused;
    }
    let mut topics = HashMap::new();
    wanted.retain(|(key, _)| {
        let check = || access.check_topic(Read, &key.topic, key.topic_id);
        let checked = *topics.entry((key.topic.clone(), key.topic_id)).or_insert_with(check);
        if let Err(error) = checked {
            refused.push((key.clone(), refused_partition(key.partition, error), StoredRecords::default()));
        }
        checked.is_ok()
    });
    refused
}

fn follow(
    broker: &Arc<Broker>,
    context: &RequestContext,
    fetch: Fetch,
    follower: Follower,
    request: FetchRequest,
) -> Answer<FetchResponse> {
    let broker = Arc::clone(broker);
    let context = context.clone();
    let frame = async move {
        let served = broker.follower_sessions.serve(&broker.replicas, &fetch, follower, request).await;
        let (response, mut responses) = match served {
            Ok((session_id, responses)) => (FetchResponse::default().with_session_id(session_id), responses),
            Err(error) => (FetchResponse::default().with_error_code(error.code()), Responses::new()),
        };
        name_leaders(&broker, context.api_version, &mut responses);
        let (topics, records) = by_topic(responses);
        let response = response.with_responses(topics);
        broker.request_errors.record(&context, &response);
        Frame::spliced::<FetchRequest>(&context, &response, records)
    };
    Answer::Encoded(Reply::Later(frame.boxed()))
}

/// Gives an old client an error that it retries.
fn replace_storage_errors(responses: &mut Responses) {
    for (_, response, _) in responses {
        if response.error_code == ResponseError::KafkaStorageError.code() {
            response.error_code = ResponseError::NotLeaderOrFollower.code();
        }
    }
}

/// Adds the current leader to each partition with a leadership error (KIP-951). Returns those leaders.
fn name_leaders(broker: &Broker, version: i16, responses: &mut Responses) -> BTreeSet<BrokerId> {
    let moved = [ResponseError::NotLeaderOrFollower.code(), ResponseError::FencedLeaderEpoch.code()];
    let mut leaders = BTreeSet::new();
    for (key, response, _) in responses {
        if version < WITH_LEADERS || !moved.contains(&response.error_code) {
            continue;
        }
        let image = broker.image();
        let partition =
            image.topic_by_id(TopicId(key.topic_id)).and_then(|it| it.partitions.get(&key.partition));
        if let Some((leader, epoch)) = partition.and_then(|it| Some((it.leader?, it.leader_epoch))) {
            response.current_leader =
                LeaderIdAndEpoch::default().with_leader_id(leader.0.into()).with_leader_epoch(epoch.0);
            leaders.insert(leader);
        }
    }
    leaders
}

fn endpoints(broker: &Broker, listener: &str, leaders: BTreeSet<BrokerId>) -> Vec<NodeEndpoint> {
    let endpoint = |leader: BrokerId| {
        let image = broker.image();
        let endpoint = image.endpoint(leader, listener)?;
        let rack = image.broker(leader)?.rack.as_ref();
        let node = NodeEndpoint::default().with_node_id(leader.0.into()).with_port(endpoint.port.into());
        Some(node.with_host(endpoint.host.clone().into()).with_rack(rack.map(|rack| rack.to_string().into())))
    };
    leaders.into_iter().filter_map(endpoint).collect()
}

pub(super) fn reader(request: &FetchRequest) -> Reader {
    let state = &request.replica_state;
    match request.replica_id.0.max(state.replica_id.0) {
        replica if replica >= 0 => {
            Reader::Follower(Follower { id: BrokerId(replica), epoch: BrokerEpoch(state.replica_epoch) })
        }
        _ if [request.replica_id.0, state.replica_id.0].contains(&DEBUGGING_REPLICA) => Reader::Debugging,
        _ if request.isolation_level == 1 => Reader::Committed,
        _ => Reader::Uncommitted,
    }
}

/// Groups consecutive partitions of a topic. The records are returned separately, in the same order.
fn by_topic(responses: Responses) -> (Vec<FetchableTopicResponse>, Vec<StoredRecords>) {
    let mut topics: Vec<FetchableTopicResponse> = Vec::new();
    let mut all_records = Vec::with_capacity(responses.len());
    for (key, partition, records) in responses {
        all_records.push(records);
        match topics.last_mut() {
            Some(topic) if topic.topic_id == key.topic_id && topic.topic.0 == key.topic => {
                topic.partitions.push(partition);
            }
            _ => topics.push(
                FetchableTopicResponse::default()
                    .with_topic(TopicName(key.topic))
                    .with_topic_id(key.topic_id)
                    .with_partitions(vec![partition]),
            ),
        }
    }
    (topics, all_records)
}
