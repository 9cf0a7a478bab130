//! Tests that damaged replicas are repaired from other replicas, and that unrecoverable records are dropped only on
//! an operator's command.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cluster::{Cluster, fetch, until};
use crate::one_node::text;
use broker::api::broker::log_dirs::{Damaged, DropDamagedRequest, Dropped, LogDirsReportRequest};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetForLeaderEpochRequest;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use quotafs::fault::{Effect, ErrorNumber, Operation, Rule};
use serde_json::{Value, json};

const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const VALUE_BYTES: usize = 1000;

async fn filled(brokers: i32, replicas: &[i32]) -> Cluster {
    let cluster = Cluster::start(brokers).await;
    cluster.create_topic_on("t", replicas).await;
    for key in KEYS {
        cluster.produce_until_accepted("t", key, VALUE_BYTES).await;
    }
    for id in replicas {
        until("all is committed", async || cluster.high_watermark("t", *id).await == Some(6)).await;
    }
    cluster
}

fn segment(cluster: &Cluster, id: i32) -> PathBuf {
    cluster.members[id as usize - 1].disk.path().join("t-0/00000000000000000000.log")
}

fn damage(cluster: &Cluster, id: i32, offsets: &[u64]) {
    let file = fs::File::options().write(true).open(segment(cluster, id)).unwrap();
    let batch_bytes = file.metadata().unwrap().len() / KEYS.len() as u64;
    offsets.iter().for_each(|offset| file.write_all_at(b"?", offset * batch_bytes + 500).unwrap());
}

async fn damaged(cluster: &Cluster, id: i32) -> Vec<Damaged> {
    cluster.client(id).await.call(LogDirsReportRequest::default()).await.unwrap().read().unwrap().damaged
}

async fn drop_damaged(cluster: &Cluster, id: i32, force: bool) -> Dropped {
    cluster.client(id).await.call(DropDamagedRequest::new("t-0", force)).await.unwrap().read().unwrap()
}

/// The error is retriable until a repair attempt has found no copy of the records.
pub(crate) async fn until_corrupt(cluster: &Cluster, id: i32, offset: i64) {
    let client = cluster.client(id).await;
    until("the error is final", async || {
        let data = fetch(&client, "t", offset).await;
        assert!(data.records.is_none_or(|it| it.is_empty()), "offset {offset} is served or skipped");
        data.error_code == ResponseError::CorruptMessage.code()
    })
    .await;
}

/// Reads a replica's segment files as one sequence of bytes, because a repair on a full disk may split a segment.
pub(crate) fn log_content(cluster: &Cluster, id: i32) -> std::io::Result<Vec<u8>> {
    let entries = fs::read_dir(segment(cluster, id).parent().unwrap())?.flatten();
    let mut paths = Vec::from_iter(entries.map(|entry| entry.path()));
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    paths.sort();
    Ok(paths.iter().map(fs::read).collect::<Result<Vec<_>, _>>()?.concat())
}

async fn until_whole(cluster: &Cluster, replicas: &[i32], content: &[u8]) {
    let is_whole = |id: &i32| log_content(cluster, *id).is_ok_and(|found| found == content);
    until("the segments are equal", async || replicas.iter().all(is_whole)).await;
    cluster.until_partition("all are in sync", "t", |it| it.isr_nodes.len() == replicas.len()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_that_are_damaged_at_different_places_repair_each_other() {
    let cluster = filled(2, &[2, 1]).await;
    let content = fs::read(segment(&cluster, 1)).unwrap();
    damage(&cluster, 2, &[1, 5]);
    damage(&cluster, 1, &[3]);
    assert_eq!(cluster.read_all("t").await, KEYS);
    cluster.configure((4, ""), "log.scrub.interval.ms", "100").await;
    until_whole(&cluster, &[1, 2], &content).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_cannot_repair_itself_yet_hands_over() {
    let mut cluster = filled(2, &[2, 1]).await;
    cluster.produce_until_accepted("t", "large", 900_000).await;
    let content = fs::read(segment(&cluster, 1)).unwrap();
    cluster.member(2).leave_free(500_000);
    damage(&cluster, 2, &[0]);
    let client = cluster.client(2).await;
    until("the damage is met", async || fetch(&client, "t", 0).await.error_code != 0).await;
    cluster.until_partition("the intact replica leads", "t", |it| it.leader_id.0 == 1).await;
    assert_eq!(cluster.read_all("t").await[..6], KEYS);
    assert_eq!(damaged(&cluster, 2).await[0].state, "repairing");
    cluster.member(2).enlarge();
    until_whole(&cluster, &[1, 2], &content).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_leader_comes_back_short_and_nothing_is_lost() {
    let losses: [fn(&Path); 2] =
        [|file| fs::write(file, []).unwrap(), |file| fs::remove_dir_all(file.parent().unwrap()).unwrap()];
    for lose in losses {
        let mut cluster = filled(3, &[2, 3]).await;
        let content = fs::read(segment(&cluster, 2)).unwrap();
        cluster.stop_member(3).await;
        cluster.stop_member(2).await;
        lose(&segment(&cluster, 2));
        cluster.start_member(2).await;
        until("the loss is reported", async || !damaged(&cluster, 2).await.is_empty()).await;
        let refused = drop_damaged(&cluster, 2, false).await;
        assert!(refused.dropped_offsets.is_empty() && refused.error.unwrap().contains("broker 3"));
        cluster.start_member(3).await;
        until_whole(&cluster, &[2, 3], &content).await;
        until("no damage is left", async || damaged(&cluster, 2).await.is_empty()).await;
        assert_eq!(cluster.read_all("t").await, KEYS);
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_records_that_no_replica_has_are_dropped() {
    let cluster = filled(2, &[2, 1]).await;
    damage(&cluster, 2, &[1, 2, 3, 4]);
    damage(&cluster, 1, &[2]);
    until_corrupt(&cluster, 2, 2).await;
    cluster.until_partition("both stay in use", "t", |it| it.isr_nodes.len() == 2).await;
    assert_eq!(
        drop_damaged(&cluster, 2, false).await,
        Dropped { dropped_offsets: vec![(2, 2)], error: None }
    );
    until("the other replica follows", async || damaged(&cluster, 1).await.is_empty()).await;
    assert_eq!(cluster.read_all("t").await, ["a", "b", "d", "e", "f"]);
    cluster.stop().await;
}

/// Runs a `plimsoll` command on `path`, and returns its exit code and the JSON values that it prints.
fn run(arguments: &[&str], path: &Path) -> (Option<i32>, Vec<Value>) {
    let output = Command::new(env!("CARGO_BIN_EXE_plimsoll"))
        .args(arguments)
        .arg("--json")
        .arg(path)
        .output()
        .unwrap();
    let values = serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(Result::unwrap);
    (output.status.code(), values.collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_replica_reports_its_damage_and_serves_the_rest() {
    let mut cluster = filled(2, &[2]).await;
    let directory = cluster.member(2).disk.path().to_owned();
    cluster.stop_member(2).await;
    assert_eq!(run(&["check"], &directory).0, Some(0));
    damage(&cluster, 2, &[2]);
    let (code, report) = run(&["check"], &directory);
    assert_eq!((code, &report[0]["damage"][0]["offsets"]), (Some(1), &json!([2, 2])));
    let (code, lines) = run(&["dump-log", "--records"], &directory.join("t-0"));
    let keys: String = lines.iter().filter_map(|line| line["key"].as_str()).collect();
    assert_eq!((code, keys.as_str()), (Some(1), "abdef"));

    cluster.start_member(2).await;
    until_corrupt(&cluster, 2, 2).await;
    assert_eq!(damaged(&cluster, 2).await[0].file, Some(segment(&cluster, 2)));
    assert!(!fetch(&cluster.client(2).await, "t", 3).await.records.unwrap().is_empty());
    cluster.produce_until_accepted("t", "g", VALUE_BYTES).await;
    assert_eq!(drop_damaged(&cluster, 2, false).await.dropped_offsets, [(2, 2)]);
    assert_eq!(cluster.read_all("t").await, ["a", "b", "d", "e", "f", "g"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_replica_serves_unreadable_records_once_the_disk_returns_them() {
    let mut cluster = filled(2, &[2]).await;
    cluster.stop_member(2).await;
    let rule = Rule::new("sector", Effect::Errno(ErrorNumber(rustix::io::Errno::IO)));
    cluster.member(2).disk.faults().add(rule.on([Operation::Read]).at("t-0/*0.log")).unwrap();
    cluster.start_member(2).await;
    until_corrupt(&cluster, 2, 2).await;

    cluster.member(2).disk.faults().clear();
    until("the damage has ended", async || damaged(&cluster, 2).await.is_empty()).await;
    assert_eq!(cluster.read_all("t").await, KEYS);
    cluster.stop().await;
}

/// A withdrawn replica would take an earlier epoch's end for a divergence, and truncate its intact copy.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_gives_no_end_for_an_epoch_that_its_damage_may_hide() {
    let mut cluster = Cluster::start(2).await;
    cluster.create_topic_on("t", &[2]).await;
    let mut epochs = Vec::new();
    for keys in KEYS.chunks(2) {
        cluster.stop_member(2).await;
        cluster.start_member(2).await;
        for key in keys {
            cluster.produce_until_accepted("t", key, VALUE_BYTES).await;
        }
        epochs.push(cluster.partition("t", 2).await.unwrap().leader_epoch);
    }
    cluster.stop_member(2).await;
    damage(&cluster, 2, &[2, 3]);
    fs::remove_file(segment(&cluster, 2).with_file_name("leader-epoch-checkpoint")).unwrap();
    cluster.start_member(2).await;
    until_corrupt(&cluster, 2, 2).await;

    let partitions = epochs.iter().map(|epoch| OffsetForLeaderPartition::default().with_leader_epoch(*epoch));
    let topic = OffsetForLeaderTopic::default().with_topic(text("t")).with_partitions(partitions.collect());
    let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
    let response = cluster.client(2).await.call(request).await.unwrap();
    let errors = Vec::from_iter(response.topics[0].partitions.iter().map(|found| found.error_code));
    assert_eq!(errors, [0, ResponseError::KafkaStorageError.code(), 0], "{response:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_names_a_damaged_quorum_file() {
    let mut cluster = filled(1, &[1]).await;
    let directory = cluster.member(1).disk.path().to_owned();
    cluster.stop_member(1).await;
    assert_eq!(run(&["check"], &directory).0, Some(0));
    let file = directory.join("__cluster_metadata-0/log.1");
    std::fs::write(&file, "").unwrap();
    let (code, report) = run(&["check"], &directory);
    assert_eq!((code, &report[0]["damage"][0]["file"]), (Some(1), &json!(file)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_leader_stays_if_its_successors_disk_has_failed() {
    let disks = [(); 2].map(|()| quotafs::QuotaDir::builder().build().unwrap());
    let mut cluster = Cluster::start(1).await;
    let cluster_id =
        storage::MetaProperties::read(cluster.member(1).disk.path()).unwrap().unwrap().cluster_id;
    for disk in &disks {
        let directory_id = Some(wire::ids::DirectoryId::random());
        let identity = storage::MetaProperties {
            cluster_id: cluster_id.clone(),
            node_id: wire::ids::BrokerId(2),
            directory_id,
        };
        identity.write(disk.path()).unwrap();
    }
    let log_dirs = format!("{},{}", disks[0].path().display(), disks[1].path().display());
    let metadata_dir = disks[1].path().display().to_string();
    let cordoned = ("cordoned.log.dirs", metadata_dir.clone());
    cluster
        .add_member(
            2,
            &cluster_id,
            vec![("log.dirs", log_dirs), ("metadata.log.dir", metadata_dir), cordoned],
        )
        .await;
    cluster.create_topic_on("t", &[1, 2]).await;
    cluster.configure((2, "t"), "min.insync.replicas", "2").await;
    for key in KEYS {
        cluster.produce_until_accepted("t", key, VALUE_BYTES).await;
    }

    // Fail the follower's disk writes and produce a record, so that the follower drops out of the ISR. The ISR is
    // then below `min.insync.replicas`, so the record is never committed and the follower remains an eligible leader
    // replica (ELR).
    let failure = Rule::new("dead", Effect::Errno(ErrorNumber(rustix::io::Errno::IO)));
    disks[0].faults().replace(vec![failure.on([Operation::Write])]).unwrap();
    tokio::select! {
        _ = cluster.produce("t", "g", VALUE_BYTES) => {}
        () = cluster.until_partition("the follower is out of sync", "t", |it| it.isr_nodes.len() == 1) => {}
    }
    damage(&cluster, 1, &[0]);
    let client = cluster.client(1).await;
    until("the damage is met", async || fetch(&client, "t", 0).await.error_code != 0).await;

    // Check that the damaged leader does not resign. Create and write to another topic first, so that a resignation
    // would have had time to reach the metadata.
    cluster.create_topic_on("later", &[1]).await;
    cluster.produce_until_accepted("later", "a", 1).await;
    assert_eq!(cluster.partition("t", 1).await.unwrap().leader_id.0, 1);
    assert!(!fetch(&client, "t", 3).await.records.unwrap().is_empty());
    cluster.stop().await;
}

/// Simulates a power loss: stops a broker, zeroes a block of the second record, removes the clean shutdown marker
/// and resets the recovery point.
async fn lose_block(cluster: &mut Cluster, id: i32) {
    cluster.stop_member(id).await;
    let directory = cluster.member(id).disk.path().to_owned();
    fs::remove_file(directory.join(".kafka_cleanshutdown")).unwrap();
    fs::write(directory.join("recovery-point-offset-checkpoint"), "0\n1\nt 0 0\n").unwrap();
    fs::File::options()
        .write(true)
        .open(segment(cluster, id))
        .unwrap()
        .write_all_at(&[0; 512], 1536)
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_power_loss_a_single_replica_ends_at_its_first_hole_and_keeps_the_rest_aside() {
    let mut cluster = filled(2, &[2]).await;
    lose_block(&mut cluster, 2).await;
    let before = fs::read(segment(&cluster, 2)).unwrap();
    cluster.start_member(2).await;
    assert_eq!(cluster.produce_to_new_leader("t", "g", VALUE_BYTES).await.unwrap(), 1);
    assert_eq!(cluster.read_all("t").await, ["a", "g"]);
    let aside = segment(&cluster, 2).with_file_name("00000000000000000001.log.aside1");
    assert_eq!(fs::read(aside).unwrap(), before[before.len() / KEYS.len()..]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hole_among_records_that_were_promised_to_be_synced_is_damage() {
    let mut cluster = filled(2, &[2]).await;
    cluster.configure((2, "t"), "flush.messages", "1").await;
    lose_block(&mut cluster, 2).await;
    cluster.start_member(2).await;
    until_corrupt(&cluster, 2, 1).await;
    assert_eq!(cluster.produce_to_new_leader("t", "g", VALUE_BYTES).await.unwrap(), 6);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_a_power_loss_took_from_every_replica_are_given_up_without_an_operator() {
    let mut cluster = filled(3, &[2, 3]).await;
    for id in [2, 3] {
        lose_block(&mut cluster, id).await;
    }
    for id in [2, 3] {
        cluster.start_member(id).await;
    }
    for id in [2, 3] {
        until("no damage is left", async || damaged(&cluster, id).await.is_empty()).await;
    }
    cluster.until_partition("both are in sync", "t", |it| it.isr_nodes.len() == 2).await;
    assert_eq!(cluster.read_all("t").await, ["a", "c", "d", "e", "f"]);
    assert_eq!(fs::read(segment(&cluster, 2)).unwrap(), fs::read(segment(&cluster, 3)).unwrap());
    cluster.stop().await;
}
