//! A cluster that is restored from snapshots of different times never mixes its history with the one it left behind.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use wire::batch::Batches;

use crate::cluster::{Cluster, until};
use crate::disk_pressure::support::{disk, segments};

/// A leader epoch that is ahead of the clock until 2083, as if the original cluster's clock had been wrong.
pub(crate) const FAR_AHEAD: i32 = 1_800_000_000;

/// A copy of the disk of a stopped or idle member.
pub(crate) struct Snapshot(i32, TempDir);

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-r").arg(from.join(".")).arg(to).status().unwrap().success());
}

impl Snapshot {
    pub(crate) fn take(cluster: &Cluster, id: i32) -> Self {
        let snapshot = Self(id, tempfile::tempdir().unwrap());
        copy(disk(cluster, id).path(), snapshot.1.path());
        snapshot
    }

    pub(crate) fn restore(&self, cluster: &Cluster) {
        let directory = disk(cluster, self.0).path();
        for path in directory.read_dir().unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }.unwrap();
        }
        copy(self.1.path(), directory);
    }
}

pub(crate) async fn stop(cluster: &mut Cluster, ids: &[i32]) {
    for id in ids {
        cluster.stop_member(*id).await;
    }
}

pub(crate) async fn start(cluster: &mut Cluster, ids: &[i32]) {
    for id in ids {
        cluster.start_member(*id).await;
    }
}

/// Moves the last record of the stopped log of `t` in `directory` to the epoch [`FAR_AHEAD`].
pub(crate) fn use_far_epoch(directory: &Path) {
    /// The position of the leader epoch in a batch. The checksum does not cover it.
    const EPOCH: usize = 12;
    let segment = segments(directory, "t").pop().unwrap();
    let mut content = fs::read(&segment).unwrap();
    let last = Batches::new(content.clone().into()).last().unwrap().unwrap();
    let position = content.len() - last.bytes.len() + EPOCH;
    content[position..position + 4].copy_from_slice(&FAR_AHEAD.to_be_bytes());
    fs::write(segment, content).unwrap();

    let path = directory.join("t-0/leader-epoch-checkpoint");
    let offset = last.header.base_offset.0;
    let text = fs::read_to_string(&path).unwrap();
    let is_earlier = |line: &&str| line.split_once(' ').unwrap().1.parse::<i64>().unwrap() < offset;
    let earlier: String = text.lines().skip(2).filter(is_earlier).map(|line| format!("{line}\n")).collect();
    fs::write(path, format!("0\n{}\n{earlier}{FAR_AHEAD} {offset}\n", earlier.lines().count() + 1)).unwrap();
}

/// Broker 3 has the latest snapshot, and starts last.
async fn restore_with_a_late_broker(is_original_ahead: bool) {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic_on("t", &[2, 3]).await;
    cluster.produce_until_accepted("t", "early", 100).await;
    stop(&mut cluster, &[3, 2, 1]).await;
    let early = [1, 2].map(|id| Snapshot::take(&cluster, id));

    if is_original_ahead {
        use_far_epoch(disk(&cluster, 2).path());
    }
    start(&mut cluster, &[1, 2, 3]).await;
    cluster.until_partition("both are in sync", "t", |it| it.isr_nodes.len() == 2).await;
    cluster.produce_until_accepted("t", "abandoned", 100).await;
    stop(&mut cluster, &[2, 3, 1]).await;

    early.iter().for_each(|snapshot| snapshot.restore(&cluster));
    start(&mut cluster, &[1, 2]).await;
    for key in ["restored", "later"] {
        cluster.produce_until_accepted("t", key, 100).await;
    }
    start(&mut cluster, &[3]).await;
    cluster.until_partition("both are in sync", "t", |it| it.isr_nodes.len() == 2).await;
    let epoch = cluster.partition("t", 1).await.unwrap().leader_epoch;
    assert_eq!(epoch > FAR_AHEAD, is_original_ahead);
    stop(&mut cluster, &[2]).await;
    cluster.produce_until_accepted("t", "last", 100).await;
    assert_eq!(cluster.read_all("t").await, ["early", "restored", "later", "last"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_broker_gives_up_the_abandoned_records() {
    restore_with_a_late_broker(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_controller_moves_past_epochs_that_are_ahead_of_its_clock() {
    restore_with_a_late_broker(true).await;
}

async fn start_without_periodic_checkpoints() -> Cluster {
    Cluster::start_with(3, |_| vec![("log.flush.offset.checkpoint.interval.ms", "3600000".to_owned())]).await
}

async fn until_checkpointed(cluster: &Cluster, high_watermark: i64) {
    let entry = format!("t 0 {high_watermark}\n");
    for id in [2, 3] {
        let path = disk(cluster, id).path().join("replication-offset-checkpoint");
        until("the commit is checkpointed", async || fs::read_to_string(&path).unwrap().contains(&entry))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_high_watermark_from_before_an_unclean_election_replaces_no_later_record() {
    let mut cluster = start_without_periodic_checkpoints().await;
    cluster.create_topic_on("t", &[2, 3]).await;
    cluster.configure((2, "t"), "unclean.leader.election.enable", "true").await;
    cluster.produce_until_accepted("t", "early", 100).await;
    stop(&mut cluster, &[3]).await;
    for key in ["abandoned", "also abandoned"] {
        cluster.produce_until_accepted("t", key, 100).await;
    }
    stop(&mut cluster, &[2]).await;
    let stale = Snapshot::take(&cluster, 2);

    start(&mut cluster, &[3]).await;
    cluster.until_partition("the other replica leads", "t", |partition| partition.leader_id == 3).await;
    start(&mut cluster, &[2]).await;
    cluster.until_partition("both are in sync", "t", |partition| partition.isr_nodes.len() == 2).await;
    cluster.configure((2, "t"), "unclean.leader.election.enable", "false").await;
    cluster.configure((2, "t"), "min.insync.replicas", "2").await;
    cluster.produce_until_accepted("t", "later", 100).await;
    until_checkpointed(&cluster, 2).await;
    let current = Snapshot::take(&cluster, 3);
    stop(&mut cluster, &[2, 3]).await;

    stale.restore(&cluster);
    current.restore(&cluster);
    start(&mut cluster, &[2, 3]).await;
    cluster.produce_until_accepted("t", "last", 100).await;
    assert_eq!(cluster.read_all("t").await, ["early", "later", "last"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_uncommitted_record_of_a_later_epoch_replaces_no_committed_one() {
    let mut cluster = start_without_periodic_checkpoints().await;
    cluster.create_topic_on("t", &[2, 3]).await;
    cluster.configure((2, "t"), "min.insync.replicas", "2").await;
    cluster.produce_until_accepted("t", "early", 100).await;
    stop(&mut cluster, &[3, 2]).await;
    for (id, key) in [(2, "committed later"), (3, "never committed")] {
        start(&mut cluster, &[id]).await;
        until("it leads alone", async || cluster.produce_with_acks("t", key, 100, 1).await.is_ok()).await;
        stop(&mut cluster, &[id]).await;
    }
    let stale = Snapshot::take(&cluster, 3);

    start(&mut cluster, &[2, 3]).await;
    until_checkpointed(&cluster, 2).await;
    let current = Snapshot::take(&cluster, 2);
    stop(&mut cluster, &[2, 3]).await;

    stale.restore(&cluster);
    current.restore(&cluster);
    start(&mut cluster, &[2, 3]).await;
    cluster.produce_until_accepted("t", "last", 100).await;
    assert_eq!(cluster.read_all("t").await, ["early", "committed later", "last"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_replica_is_deleted_only_if_the_restored_leader_has_its_records() {
    for has_records in [false, true] {
        let mut cluster = Cluster::start(3).await;
        cluster.create_topic_on("t", &[2]).await;
        cluster.produce_until_accepted("t", "early", 100).await;
        stop(&mut cluster, &[3, 2]).await;
        let [source, target] = [2, 3].map(|id| Snapshot::take(&cluster, id));
        start(&mut cluster, &[2, 3]).await;
        cluster.reassign("t", &[3]).await;
        stop(&mut cluster, &[3, 2, 1]).await;

        source.restore(&cluster);
        if !has_records {
            target.restore(&cluster);
        }
        start(&mut cluster, &[1, 2]).await;
        let directory = disk(&cluster, 2).path().to_owned();
        assert_eq!(segments(&directory, "t").len(), 1, "the log is kept while no leader can be asked");
        start(&mut cluster, &[3]).await;
        until("the log is deleted or set aside", async || !directory.join("t-0").exists()).await;
        if has_records {
            assert_eq!(cluster.strays(2).await, [""; 0]);
        } else {
            let stray =
                crate::wait::until_some("it is a stray", async || cluster.strays(2).await.pop()).await;
            let is_reported = async || {
                cluster
                    .plimsoll(2, &["status", "--json"])
                    .await
                    .unwrap_or_else(|output| output)
                    .contains(&stray)
            };
            until("`status` lists it as a problem", is_reported).await;
            cluster.plimsoll(2, &["log-dirs", "--adopt-stray", &stray, "--as", "old"]).await.unwrap();
            until("the problem ends", async || !is_reported().await).await;
        }
        assert_eq!(cluster.read_all(if has_records { "t" } else { "old" }).await, ["early"]);
        cluster.stop().await;
    }
}
