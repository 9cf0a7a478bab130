//! Benchmarks many consumer groups. Members send protocol requests directly, because thousands of real
//! clients would saturate the machine.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use kafka_protocol::error::ParseResponseErrorCode as _;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, OffsetCommitRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::{cpu_s, processes, usage};
use crate::clients::operator::{Connection, NewTopic};
use crate::cluster::Cluster;
use crate::wait::{self, Probe, TIMEOUT};

/// The number of members in each group, which is also the topic's partition count.
pub(super) const MEMBERS: usize = 5;
const TOPIC: &str = "shared-out";

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The heartbeat interval. The session timeout is nine times as long.
const HEARTBEAT: Duration = Duration::from_secs(5);
const HEARTBEAT_VERSION: i16 = 1;
const COMMIT_VERSION: i16 = 9;

/// The parameters of the group benchmark.
#[derive(Clone, Copy, Debug)]
pub struct GroupPlan {
    /// The number of groups.
    pub groups: usize,
    /// The total number of offset commits per second, across all members.
    pub commits_per_second: u32,
    /// The duration of the commit phase.
    pub time: Duration,
    /// Connections that the members share.
    pub connections: usize,
}

impl GroupPlan {
    /// A plan in which `groups` groups commit a total of 10,000 offsets a second.
    #[must_use]
    pub const fn new(groups: usize) -> Self {
        Self { groups, commits_per_second: 10_000, time: Duration::from_secs(20), connections: 10 }
    }
}

struct Member {
    id: StrBytes,
    epoch: i32,
    partitions: Vec<TopicPartitions>,
}

struct Group {
    id: StrBytes,
    members: Vec<Member>,
    last_heartbeat_at: Instant,
}

/// A connection and the consumer groups whose members share it.
struct GroupClient {
    connection: Connection,
    groups: Vec<Group>,
}

pub(super) fn measure(cluster: &Cluster, plan: GroupPlan) -> anyhow::Result<Vec<(&'static str, f64)>> {
    let node = cluster.nodes().first().context("a cluster without nodes")?;
    cluster.operator().create_topic(&NewTopic::new(TOPIC, vec![vec![node.id]; MEMBERS]))?;
    let broker = node.address;
    wait::until(TIMEOUT, || {
        let mut connection = Connection::open(broker, REQUEST_TIMEOUT)?;
        let request = FindCoordinatorRequest::default().with_coordinator_keys(vec!["group-0".into()]);
        let found = connection.call(&request, 4)?.coordinators;
        Ok(Probe::holds(found.iter().all(|found| found.error_code == 0), || format!("{found:?}")))
    })?;

    let began = Instant::now();
    let per_client = plan.groups.div_ceil(plan.connections);
    let numbers: Vec<usize> = (0..plan.groups).collect();
    let clients = in_parallel(numbers.chunks(per_client), |numbers| GroupClient::join(broker, numbers))?;
    let joined = began.elapsed();

    let before = cpu_s(cluster)?;
    let rate = f64::from(plan.commits_per_second) / clients.len() as f64;
    let mut latencies: Vec<f64> =
        in_parallel(clients, |client| client.commit(rate, plan.time))?.into_iter().flatten().collect();
    let used = cpu_s(cluster)? - before;

    latencies.sort_by(f64::total_cmp);
    let offsets = (latencies.len() * MEMBERS) as f64;
    let percentile = |share: usize| latencies.get(latencies.len() * share / 100).copied().unwrap_or(f64::NAN);
    Ok(vec![
        ("all groups settled, s", joined.as_secs_f64()),
        ("committed offsets/s", offsets / plan.time.as_secs_f64()),
        ("commit latency p50, ms", percentile(50)),
        ("commit latency p99, ms", percentile(99)),
        ("broker CPU, cores", used / plan.time.as_secs_f64()),
        ("resident, MiB", processes(cluster).map(usage::resident_mib).sum::<anyhow::Result<f64>>()?),
    ])
}

fn in_parallel<T: Send, R: Send>(
    work: impl IntoIterator<Item = T>,
    each: impl Fn(T) -> anyhow::Result<R> + Sync,
) -> anyhow::Result<Vec<R>> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = work.into_iter().map(|item| scope.spawn(|| each(item))).collect();
        let join = |thread: std::thread::ScopedJoinHandle<'_, anyhow::Result<R>>| {
            thread.join().unwrap_or_else(|_| bail!("a thread has panicked"))
        };
        threads.into_iter().map(join).collect()
    })
}

impl GroupClient {
    /// Joins the groups, and heartbeats until every member is assigned one partition.
    fn join(broker: SocketAddr, numbers: &[usize]) -> anyhow::Result<Self> {
        let member =
            |number| Member { id: format!("member-{number}").into(), epoch: 0, partitions: Vec::new() };
        let group = |number: &usize| Group {
            id: format!("group-{number}").into(),
            members: (0..MEMBERS).map(member).collect(),
            last_heartbeat_at: Instant::now(),
        };
        let connection = Connection::open(broker, REQUEST_TIMEOUT)?;
        let mut client = Self { connection, groups: numbers.iter().map(group).collect() };
        let began = Instant::now();
        let is_settled = |group: &Group| group.members.iter().all(|member| member.partitions.len() == 1);
        while !client.groups.iter().all(is_settled) {
            ensure!(began.elapsed() < REQUEST_TIMEOUT, "the groups did not become stable");
            for at in 0..client.groups.len() {
                client.heartbeat(at)?;
            }
        }
        Ok(client)
    }

    /// Sends a heartbeat for each member of a group, and applies the returned assignments.
    fn heartbeat(&mut self, at: usize) -> anyhow::Result<()> {
        let group = self.groups.get_mut(at).context("no such group")?;
        for member in &group.members {
            let joins = member.epoch == 0;
            let request = ConsumerGroupHeartbeatRequest::default()
                .with_group_id(group.id.clone().into())
                .with_member_id(member.id.clone())
                .with_member_epoch(member.epoch)
                .with_rebalance_timeout_ms(if joins { 60_000 } else { -1 })
                .with_subscribed_topic_names(joins.then(|| vec![topic()]))
                .with_topic_partitions(Some(member.partitions.clone()));
            self.connection.send(&request, HEARTBEAT_VERSION)?;
        }

        for member in &mut group.members {
            let response = self.connection.receive::<ConsumerGroupHeartbeatRequest>(HEARTBEAT_VERSION)?;
            let error = response.error_code.err();
            if member.epoch == 0 && error.is_some_and(|error| error.is_retriable()) {
                // Ignore the error and retry with the next heartbeat, because a new cluster's group coordinator may
                // still be loading.
                continue;
            }
            ensure!(error.is_none(), "a member was refused: {error:?} {:?}", response.error_message);
            member.epoch = response.member_epoch;
            if let Some(assignment) = response.assignment {
                let partitions = assignment.topic_partitions.into_iter().flat_map(|topic| {
                    let id = topic.topic_id;
                    let one = move |partition| {
                        TopicPartitions::default().with_topic_id(id).with_partitions(vec![partition])
                    };
                    topic.partitions.into_iter().map(one)
                });
                member.partitions = partitions.collect();
            }
        }
        group.last_heartbeat_at = Instant::now();
        Ok(())
    }

    /// Commits one offset per member, cycling through the groups. Returns the latency of each group's commits
    /// in milliseconds.
    fn commit(mut self, offsets_per_second: f64, time: Duration) -> anyhow::Result<Vec<f64>> {
        let began = Instant::now();
        let pause = Duration::from_secs_f64(MEMBERS as f64 / offsets_per_second);
        let mut latencies = Vec::new();

        for (turn, at) in (0..self.groups.len()).cycle().enumerate() {
            let due = began + pause * u32::try_from(turn)?;
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            if began.elapsed() >= time {
                break;
            }
            if self.groups.get(at).is_some_and(|group| group.last_heartbeat_at.elapsed() >= HEARTBEAT) {
                self.heartbeat(at)?;
            }
            let group = self.groups.get(at).context("no such group")?;
            let requested_at = Instant::now();
            for member in &group.members {
                let partitions = member.partitions.iter().flat_map(|topic| &topic.partitions);
                let offset = |partition: &i32| {
                    let committed = i64::try_from(turn).unwrap_or(i64::MAX);
                    let offset = OffsetCommitRequestPartition::default().with_partition_index(*partition);
                    offset.with_committed_offset(committed).with_committed_metadata(Some(StrBytes::default()))
                };
                let topic = OffsetCommitRequestTopic::default()
                    .with_name(topic())
                    .with_partitions(partitions.map(offset).collect());
                let request = OffsetCommitRequest::default()
                    .with_group_id(group.id.clone().into())
                    .with_member_id(member.id.clone())
                    .with_generation_id_or_member_epoch(member.epoch)
                    .with_topics(vec![topic]);
                self.connection.send(&request, COMMIT_VERSION)?;
            }
            for _ in &group.members {
                let response = self.connection.receive::<OffsetCommitRequest>(COMMIT_VERSION)?;
                let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
                ensure!(results.all(|result| result.error_code == 0), "a commit was refused: {response:?}");
            }
            latencies.push(requested_at.elapsed().as_secs_f64() * 1e3);
        }
        Ok(latencies)
    }
}

fn topic() -> TopicName {
    StrBytes::from_static_str(TOPIC).into()
}
