//! When a disk hangs, leadership of its partitions moves to other brokers, and other log directories are not
//! delayed.

use std::time::Duration;

use crate::cluster::{Cluster, until};
use broker::api::broker::log_dirs::LogDirsReportRequest;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{DeleteRecordsRequest, FetchRequest, TopicName};
use quotafs::QuotaDir;
use quotafs::fault::{Effect, Operation, Rule};

async fn state(cluster: &Cluster, broker: i32) -> String {
    let response = cluster.client(broker).await.call(LogDirsReportRequest::default()).await.unwrap();
    response.read().unwrap().directories.remove(0).state
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_leader_fails_over_and_rejoins() {
    let timeout = |id| vec![("log.dir.stall.timeout.ms", if id == 2 { "2000" } else { "600000" }.to_owned())];
    let mut cluster = Cluster::start_with(2, timeout).await;
    cluster.create_topic_on("replicated", &[2, 1]).await;
    cluster.create_topic_on("alone", &[2]).await;
    for topic in ["replicated", "alone"] {
        cluster.produce_until_accepted(topic, "before", 100).await;
    }

    cluster.member(2).disk.faults().add(Rule::new("hang", Effect::Hang).on([Operation::Write])).unwrap();
    cluster.produce_until_accepted("replicated", "during", 100).await;
    assert_eq!(state(&cluster, 2).await, "stalled");

    cluster.member(2).disk.faults().clear();
    cluster.until_partition("the replica rejoins", "replicated", |it| it.isr_nodes.len() == 2).await;
    assert_eq!(state(&cluster, 2).await, "online");
    cluster.produce_until_accepted("alone", "after", 100).await;
    assert_eq!(cluster.read_all("replicated").await, ["before", "during"]);
    assert_eq!(cluster.read_all("alone").await, ["before", "after"]);
    cluster.stop().await;
}

/// Without a controller, the leader resumes in its epoch. The test stands in for a follower that fetched nothing
/// meanwhile, and whose session therefore names no partition.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_resumes_learns_where_its_idle_follower_is() {
    let timeout = |id| vec![("log.dir.stall.timeout.ms", if id == 2 { "2000" } else { "600000" }.to_owned())];
    let mut cluster = Cluster::start_with(3, timeout).await;
    cluster.stop_member(3).await;
    let life = cluster.start_mortal_member(3).await;
    cluster.create_topic_on("t", &[2, 3]).await;
    cluster.produce_until_accepted("t", "deleted", 100).await;
    cluster.delete_records("t").await;
    cluster.stop_member(1).await;
    life.shutdown_background();
    cluster.bury(3);
    assert_eq!(cluster.partition("t", 2).await.unwrap().isr_nodes, [2, 3]);

    let (follower, admin) = (cluster.client(2).await, cluster.client(2).await);
    let request = FetchRequest::default().with_replica_id(3.into());
    let wanted = FetchPartition::default().with_fetch_offset(1).with_log_start_offset(1);
    let wanted = FetchTopic::default().with_topic(TopicName("t".into())).with_partitions(vec![wanted]);
    let first = request.clone().with_session_epoch(0).with_topics(vec![wanted]);
    let request = request.with_session_id(follower.call_at(first, 11).await.unwrap().session_id);
    let mut epoch = 0;
    let mut fetch = async || {
        epoch += 1;
        let response = follower.call_at(request.clone().with_session_epoch(epoch), 11).await.unwrap();
        assert_eq!(response.error_code, 0);
        response.responses
    };
    assert_eq!(fetch().await, []);

    cluster.member(2).disk.faults().add(Rule::new("hang", Effect::Hang)).unwrap();
    until("the leader stops", async || cluster.log_start("t", 2).await.is_none()).await;
    cluster.member(2).disk.faults().clear();
    until("the leader resumes", async || cluster.log_start("t", 2).await.is_some()).await;

    let trim = DeleteRecordsPartition::default().with_offset(1);
    let trim = DeleteRecordsTopic::default().with_name(TopicName("t".into())).with_partitions(vec![trim]);
    let trim = DeleteRecordsRequest::default().with_topics(vec![trim]).with_timeout_ms(100);
    until("the leader knows the follower's log start offset", async || {
        fetch().await;
        admin.call(trim.clone()).await.unwrap().topics[0].partitions[0].error_code == 0
    })
    .await;
    cluster.stop().await;
}

/// Starts a cluster where broker 2 has the topic `blocked` on its first disk and `healthy` on its second. The
/// stall and replica lag timeouts are too long to expire during a test.
async fn two_disks(replicas: &[i32]) -> ([QuotaDir; 2], Cluster) {
    let disks = [(); 2].map(|()| QuotaDir::builder().quota(64 << 20).build().unwrap());
    let directories = format!("{},{}", disks[0].path().display(), disks[1].path().display());
    let settings = |id| {
        let timeouts = ["log.dir.stall.timeout.ms", "replica.lag.time.max.ms"];
        let mut settings = timeouts.map(|key| (key, "600000".to_owned())).to_vec();
        settings.extend((id == 2).then(|| ("log.dirs", directories.clone())));
        settings
    };
    let mut cluster = Cluster::start_with(1, settings).await;
    let identity = storage::MetaProperties::read(cluster.member(1).disk.path()).unwrap().unwrap();
    let identity =
        storage::MetaProperties { node_id: wire::ids::BrokerId(2), directory_id: None, ..identity };
    disks.iter().for_each(|disk| identity.write(disk.path()).unwrap());
    cluster.add_member(2, &identity.cluster_id, settings(2)).await;
    for (topic, disk) in ["blocked", "healthy"].into_iter().zip(&disks) {
        cluster.create_topic_on(topic, replicas).await;
        cluster.produce_until_accepted(topic, "before", 100).await;
        assert!(disk.path().join(format!("{topic}-0")).exists());
    }
    (disks, cluster)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_keeps_replicating_to_its_other_directory() {
    let ([disk, _other], cluster) = two_disks(&[1, 2]).await;
    disk.faults().add(Rule::new("hang", Effect::Hang).on([Operation::Write])).unwrap();
    tokio::join!(cluster.produce_until_accepted("blocked", "during", 100), async {
        until("the append hangs", async || disk.faults().wait_for_hits("hang", 1, Duration::ZERO)).await;
        cluster.produce_until_accepted("healthy", "during", 100).await;
        disk.faults().clear();
    });
    cluster.produce_until_accepted("blocked", "after", 100).await;
    assert_eq!(cluster.read_all("blocked").await, ["before", "during", "after"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_returns_the_records_of_the_other_directory() {
    let ([disk, _other], cluster) = two_disks(&[2]).await;
    disk.faults().add(Rule::new("hang", Effect::Hang).on([Operation::Read])).unwrap();
    let topics = ["blocked", "healthy"].map(|name| {
        let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
        FetchTopic::default().with_topic(TopicName(name.into())).with_partitions(vec![partition])
    });
    let request = FetchRequest::default().with_min_bytes(1).with_topics(topics.to_vec());
    let response = cluster.client(2).await.call_at(request, 11).await.unwrap();
    let partitions = response.responses.iter().map(|topic| &topic.partitions[0]);
    let seen: Vec<_> =
        partitions.map(|it| (it.error_code, it.records.as_ref().unwrap().is_empty())).collect();
    disk.faults().clear();
    assert_eq!(seen, [(0, true), (0, false)]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_pauses_behind_a_blocked_append_resumes() {
    let ([disk, _other], cluster) = two_disks(&[1, 2]).await;
    cluster.create_topic_on("paused", &[1, 2]).await;
    cluster.produce_until_accepted("paused", "before", 100).await;
    assert!(disk.path().join("paused-0").exists());

    disk.faults().add(Rule::new("hang", Effect::Hang).on([Operation::Write])).unwrap();
    tokio::join!(cluster.produce_until_accepted("blocked", "during", 100), async {
        until("the append hangs", async || disk.faults().wait_for_hits("hang", 1, Duration::ZERO)).await;
        tokio::join!(cluster.produce_until_accepted("paused", "during", 100), async {
            for _ in 0..3 {
                cluster.produce_until_accepted("healthy", "during", 100).await;
            }
            disk.faults().clear();
        });
    });
    assert_eq!(cluster.read_all("paused").await, ["before", "during"]);
    cluster.stop().await;
}
