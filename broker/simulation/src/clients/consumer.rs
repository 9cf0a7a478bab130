//! Consumers without a group. They follow the leader's redirections and reset their offsets as Kafka's do.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{ApiKey, BrokerId, FetchRequest, ListOffsetsRequest};

use super::session::{Session, text};
use crate::check::records::{self, Entry, Partition, Read};
use crate::check::{self, Kind, report};
use crate::os::clock;
use crate::plan::NodeId;

pub(crate) const EARLIEST: i64 = -2;
pub(crate) const LATEST: i64 = -1;

#[derive(Clone, Copy)]
pub(crate) struct Options {
    pub(crate) reads_committed: bool,
    pub(crate) rack: Option<NodeId>,
    pub(crate) fetch_bytes_max: i32,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Position {
    /// `None` if it must be reset.
    pub(crate) offset: Option<i64>,
    follower: Option<NodeId>,
}

pub(crate) struct Fetched {
    pub(crate) entries: Vec<Entry>,
    pub(crate) is_at_end: bool,
}

pub(super) async fn run(session: &mut Session, options: Options) {
    let topic = session.client.topic;
    let mut positions = vec![Position::default(); session.partitions(topic)];
    let mut behind: Vec<usize> = Vec::new();
    loop {
        if behind.is_empty() {
            behind = session.random.sample(&Vec::from_iter(0..positions.len()), 4);
        }
        let index = behind[0];
        let position = &mut positions[index];
        let is_ending = session.world.is_ending.get();
        match fetch(session, (topic, index), position, options).await {
            None => {
                positions.iter_mut().for_each(|position| position.follower = None);
                session.back_off().await;
            }
            Some(Fetched { is_at_end: false, .. }) if is_ending || session.random.percent(90) => {}
            Some(Fetched { is_at_end: false, .. }) => session.pause().await,
            Some(Fetched { is_at_end: true, .. }) => {
                behind.remove(0);
                if behind.is_empty() {
                    session.note_success();
                    session.pause().await;
                }
                // Old records are read again too, and a seek may go to an offset that has been deleted.
                if !is_ending && session.random.percent(if options.fetch_bytes_max == 1 { 1 } else { 6 }) {
                    position.offset =
                        position.offset.map(|offset| session.random.between(0, offset as u64) as i64);
                }
            }
        }
    }
}

pub(crate) async fn list_offset(
    session: &mut Session,
    partition: Partition,
    timestamp: i64,
    reads_committed: bool,
) -> Option<i64> {
    let assignment = session.assignment(partition).await?;
    let asked = ListOffsetsPartition::default()
        .with_partition_index(partition.1 as i32)
        .with_current_leader_epoch(assignment.leader_epoch)
        .with_timestamp(timestamp);
    let request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_isolation_level(reads_committed.into())
        .with_topics(vec![
            ListOffsetsTopic::default()
                .with_name(session.topic_name(partition.0))
                .with_partitions(vec![asked]),
        ]);
    let response = session.call(assignment.leader?, request, 4..=7, 0).await?;
    let response = response.topics.first()?.partitions.first()?;
    if session.is_ok(ApiKey::ListOffsets, response.error_code) { Some(response.offset) } else { None }
}

/// Fetches once, checks the response, and advances the position.
pub(crate) async fn fetch(
    session: &mut Session,
    partition: Partition,
    position: &mut Position,
    options: Options,
) -> Option<Fetched> {
    if position.offset.is_none() {
        position.offset = list_offset(session, partition, EARLIEST, false).await;
    }
    let (from, assignment) = (position.offset?, session.assignment(partition).await?);
    let follower = position.follower.take();
    let node = follower.or(assignment.leader)?;
    let is_ahead = session.world.sabotages(Kind::NeedlessRetry) && session.random.percent(30);
    let asked = FetchPartition::default()
        .with_partition(partition.1 as i32)
        .with_current_leader_epoch(assignment.leader_epoch + i32::from(is_ahead))
        .with_fetch_offset(from)
        .with_partition_max_bytes(options.fetch_bytes_max);
    let topic =
        FetchTopic::default().with_topic(session.topic_name(partition.0)).with_topic_id(assignment.topic_id);
    let wait_ms = session.random.pick(&[0, 500]);
    let request = FetchRequest::default()
        .with_max_wait_ms(wait_ms)
        .with_min_bytes(1)
        .with_isolation_level(options.reads_committed.into())
        .with_rack_id(text(&options.rack.map(|node| format!("rack{node}")).unwrap_or_default()))
        .with_topics(vec![topic.with_partitions(vec![asked])]);
    let asked_ms = clock::now_ms();
    let response = session.call(node, request, 11..=17, wait_ms as u64).await?;
    let response = response.responses.into_iter().next()?.partitions.into_iter().next()?;
    if response.error_code == ResponseError::OffsetOutOfRange.code() && follower.is_none() {
        check::count("offset resets");
        position.offset = None;
    }
    if !session.is_ok(ApiKey::Fetch, response.error_code) {
        return None;
    }
    if let Ok(preferred) = NodeId::try_from(response.preferred_read_replica.0) {
        check::count("redirections to a follower");
        position.follower = Some(preferred);
        return Some(Fetched { entries: Vec::new(), is_at_end: false });
    }
    // Kafka's consumers return to the leader after `metadata.max.age.ms`.
    position.follower = follower.filter(|_| session.random.percent(98));

    let source = format!("node {node}");
    let aborted =
        response.aborted_transactions.iter().flatten().map(|it| (it.producer_id.0, it.first_offset));
    let aborted = if options.reads_committed { Some(aborted.collect()) } else { None };
    let (entries, end) = {
        let mut records = session.world.records.borrow_mut();
        let decoded = records::decode(response.records.unwrap_or_default(), from, aborted, &records.sent);
        let (entries, end) = decoded
            .inspect_err(|error| {
                report(Kind::RecordChanged, format!("{source} serves {partition:?}: {error}"))
            })
            .ok()?;
        records.on_read(&Read { partition, source: &source, asked_ms, range: from..end, entries: &entries });
        if records.histories[&partition].validity.covers(asked_ms) {
            records.on_start(partition, &source, response.log_start_offset);
        }
        (entries, end)
    };
    position.offset = Some(end);
    let is_at_end =
        end >= if options.reads_committed { response.last_stable_offset } else { response.high_watermark };
    if end == from && !is_at_end {
        session.pause().await;
    }
    Some(Fetched { entries, is_at_end })
}
