//! Tests that a broker deletes a log only if the metadata proves that the log is obsolete. Any other log that is not
//! assigned to the broker is kept as a stray log, which an operator can adopt as a topic or delete.

use std::fs;
use std::path::{Path, PathBuf};

use quotafs::QuotaDir;
use quotafs::durability::Survives;

use crate::cluster::{Cluster, until};

/// Starts two brokers and produces "a" to the topic "t" on broker 2. Also returns broker 2's log directory.
async fn with_topic() -> (Cluster, PathBuf) {
    let mut cluster = Cluster::start_with(2, |_| vec![("log.segment.delete.delay.ms", "0".to_owned())]).await;
    cluster.create_topic_on("t", &[2]).await;
    cluster.produce_until_accepted("t", "a", 100).await;
    let directory = cluster.member(2).disk.path().to_owned();
    (cluster, directory)
}

fn names(directory: &Path) -> Vec<String> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

/// Replaces node 1, the only controller, with one that has no metadata.
async fn replace_controller(cluster: &mut Cluster) {
    cluster.stop_member(1).await;
    let lost = cluster.members.remove(0);
    let cluster_id = storage::MetaProperties::read(lost.disk.path()).unwrap().unwrap().cluster_id;
    cluster.add_member(1, &cluster_id, Vec::new()).await;
    cluster.members.rotate_right(1);
}

pub(crate) fn copy_log(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for name in names(from) {
        fs::copy(from.join(&name), to.join(&name)).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_topic_frees_its_log_and_none_of_the_operators_files() {
    let (mut cluster, directory) = with_topic().await;
    cluster.stop_member(2).await;
    let segment = directory.join("t-0/00000000000000000000.log");
    let records = fs::read(&segment).unwrap();
    let foreign = ["backup-2024", "do-not-delete", "t-0.old-future"].map(|name| directory.join(name));
    for path in &foreign {
        fs::create_dir(path).unwrap();
        fs::hard_link(&segment, path.join("saved.tmp")).unwrap();
    }
    copy_log(&directory.join("t-0"), &directory.join("copy-0"));
    cluster.delete_topic("t", 1).await;
    cluster.start_member(2).await;

    let is_log = |name: &String| name == "t-0" || name.starts_with("t-0.") && name.ends_with("-delete");
    until("the log is deleted", async || !names(&directory).iter().any(is_log)).await;
    for path in &foreign {
        assert_eq!(names(path), ["saved.tmp"]);
        assert_eq!(fs::read(path.join("saved.tmp")).unwrap(), records);
        let refused = cluster.plimsoll(2, &["log-dirs", "--delete-stray", path.to_str().unwrap()]).await;
        assert!(refused.unwrap_err().contains("no stray log"));
    }
    let stray = cluster.strays(2).await.remove(0);
    cluster.plimsoll(2, &["log-dirs", "--adopt-stray", &stray, "--as", "restored"]).await.unwrap();
    assert_eq!(cluster.read_all("restored").await, ["a"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stray_survives_restarts_until_it_is_deleted_by_command() {
    let (mut cluster, directory) = with_topic().await;
    copy_log(&directory.join("t-0"), &directory.join("copy-0"));
    for _ in 0..2 {
        cluster.stop_member(2).await;
        cluster.start_member(2).await;
    }
    let stray = cluster.strays(2).await.remove(0);
    assert!(cluster.plimsoll(2, &["log-dirs"]).await.unwrap().contains(&format!("--adopt-stray {stray}")));
    cluster.plimsoll(2, &["log-dirs", "--delete-stray", &stray]).await.unwrap();
    assert!(!Path::new(&stray).exists() && cluster.strays(2).await.is_empty());
    assert_eq!(cluster.read_all("t").await, ["a"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_without_topic_id_waits_for_the_operator_if_its_name_was_reused() {
    let (mut cluster, directory) = with_topic().await;
    cluster.delete_topic("t", 1).await;
    until("the log is deleted", async || !directory.join("t-0").exists()).await;
    cluster.create_topic_on("t", &[2]).await;
    cluster.produce_until_accepted("t", "b", 100).await;
    cluster.stop_member(2).await;
    fs::remove_file(directory.join("t-0/partition.metadata")).unwrap();
    cluster.start_member(2).await;

    let is_offline =
        async || cluster.partition("t", 2).await.is_some_and(|it| !it.offline_replicas.is_empty());
    until("the replica is offline", is_offline).await;
    cluster.produce("t", "refused", 100).await.unwrap_err();
    let stray = cluster.strays(2).await.remove(0);
    cluster.plimsoll(2, &["log-dirs", "--adopt-stray", &stray]).await.unwrap();
    cluster.produce_until_accepted("t", "c", 100).await;
    assert_eq!(cluster.read_all("t").await, ["b", "c"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_are_rebuilt_from_the_most_complete_replica() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic_on("t", &[2, 3]).await;
    cluster.produce_until_accepted("t", "a", 100).await;
    cluster.stop_member(2).await;
    cluster.produce_until_accepted("t", "b", 100).await;
    cluster.stop_member(3).await;
    replace_controller(&mut cluster).await;
    for id in [2, 3] {
        cluster.start_member(id).await;
        assert!(cluster.partition("t", id).await.is_none(), "the name is not auto-created");
    }

    cluster.stop_member(3).await;
    let refused = cluster.plimsoll(1, &["rebuild-topics"]).await.unwrap_err();
    assert!(refused.contains("broker 3 is unavailable"), "{refused}");
    cluster.start_member(3).await;
    let plan = cluster.plimsoll(3, &["rebuild-topics", "--dry-run"]).await.unwrap();
    assert!(plan.contains("t-0: replicas [3, 2]") && cluster.strays(3).await.len() == 1, "{plan}");
    cluster.plimsoll(3, &["rebuild-topics"]).await.unwrap();
    cluster.until_partition("both replicas are in sync", "t", |it| it.isr_nodes.len() == 2).await;
    cluster.stop_member(3).await;
    cluster.produce_until_accepted("t", "c", 100).await;
    assert_eq!(cluster.read_all("t").await, ["a", "b", "c"]);
    cluster.stop().await;
}

/// Rebuilds a topic of two partitions, whose first has `records` and whose second has only a shortened name. Only a
/// stray's checkpoint has the full name, and a full disk has no room for one.
async fn rebuild_with_one_shortened_name(records: &[&str]) {
    let topic = "t".repeat(249);
    let mut cluster = Cluster::start(2).await;
    cluster.create_partitions_on(&topic, &[&[2], &[2]]).await;
    for record in records {
        cluster.produce_until_accepted(&topic, record, 100).await;
    }
    let disk = cluster.member(2).disk.path().to_owned();
    let exists = |index| disk.join(format!("{topic}-{index}/partition.metadata")).exists();
    until("both logs exist", async || exists(0) && exists(1)).await;
    cluster.stop_member(2).await;
    replace_controller(&mut cluster).await;
    cluster.start_member(2).await;
    until("both logs are strays", async || cluster.strays(2).await.len() == 2).await;
    // Until it restarts, the broker remembers the names.
    cluster.stop_member(2).await;
    let second =
        names(&disk).into_iter().find(|name| name.contains("-1.") && name.ends_with("-stray")).unwrap();
    fs::remove_file(disk.join(second).join("recovery-point-offset-checkpoint")).unwrap();
    cluster.start_member(2).await;

    let plan = cluster.plimsoll(2, &["rebuild-topics", "--allow-missing"]).await.unwrap();
    for index in [0, 1] {
        assert!(plan.contains(&format!("{topic}-{index}: replicas [2]")), "{plan}");
    }
    cluster.produce_until_accepted(&topic, "new", 100).await;
    assert_eq!(cluster.read_all(&topic).await, [records, &["new"]].concat());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_is_rebuilt_under_its_full_name_if_a_stray_has_a_shortened_one() {
    rebuild_with_one_shortened_name(&["old"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_topic_is_rebuilt_under_its_full_name_if_one_stray_has_a_checkpoint() {
    rebuild_with_one_shortened_name(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_whose_name_was_used_before_keeps_its_id_in_a_power_loss() {
    let mut cluster =
        Cluster::start_on(QuotaDir::builder().quota(512 << 20).power_loss().build().unwrap(), vec![]).await;
    cluster.create_topic_on("t", &[1]).await;
    cluster.delete_topic("t", 1).await;
    cluster.stop_member(1).await;
    let runtime = cluster.start_mortal_member(1).await;
    cluster.create_topic_on("t", &[1]).await;
    cluster.produce_until_accepted("t", "a", 100).await;
    let disk = &cluster.member(1).disk;
    let id = || fs::read_to_string(disk.path().join("t-0/partition.metadata")).ok();
    let before = id().unwrap();
    // Any checkpoint syncs the name of the partition's directory.
    fs::File::open(disk.path()).unwrap().sync_all().unwrap();
    disk.crash(Survives::Nothing).unwrap();
    assert_eq!(id(), Some(before));
    runtime.shutdown_background();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stray_without_an_id_does_not_block_a_later_topic() {
    let (mut cluster, directory) = with_topic().await;
    cluster.stop_member(2).await;
    fs::remove_file(directory.join("t-0/partition.metadata")).unwrap();
    cluster.delete_topic("t", 1).await;
    cluster.start_member(2).await;
    assert_eq!(cluster.strays(2).await.len(), 1);
    cluster.create_topic_on("t", &[2]).await;
    cluster.produce_until_accepted("t", "b", 100).await;
    assert_eq!(cluster.read_all("t").await, ["b"]);
    cluster.stop().await;
}
