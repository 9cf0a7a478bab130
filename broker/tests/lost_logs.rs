//! A partition whose log is deleted, or in a directory that has left `log.dirs` or is not mounted, does not start again at offset 0.

use std::path::{Path, PathBuf};

use kafka_protocol::ResponseError;
use quotafs::QuotaDir;
use quotafs::fault::{Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;

use crate::cluster::{Cluster, fetch, fetch_at, fetch_request, until};
use crate::disk_pressure::support::start_with_two_disks;
use crate::requests::support::{batch, request};
use crate::stray_logs::copy_log;

async fn restart_with(cluster: &mut Cluster, directories: &[PathBuf]) {
    cluster.stop_member(1).await;
    let paths: Vec<_> = directories.iter().map(|path| path.to_str().unwrap()).collect();
    cluster.member(1).set("log.dirs", paths.join(","));
    cluster.start_member(1).await;
}

/// Puts `kept` on the first disk, and `t` on the second.
async fn with_a_topic_on_each_disk() -> (Cluster, [QuotaDir; 2], [PathBuf; 2]) {
    let (cluster, disks) = start_with_two_disks().await;
    for (topic, disk) in ["kept", "t"].into_iter().zip(&disks) {
        cluster.create_topic_on(topic, &[1]).await;
        cluster.produce_until_accepted(topic, "old", 100).await;
        assert!(disk.path().join(format!("{topic}-0")).exists());
    }
    let paths = disks.each_ref().map(|disk| disk.path().to_owned());
    (cluster, disks, paths)
}

async fn assert_offline(cluster: &Cluster) {
    cluster.produce_until_accepted("kept", "new", 100).await;
    cluster.until_partition("it is offline", "t", |it| it.offline_replicas.len() == 1).await;
    assert!(cluster.produce("t", "new", 100).await.unwrap_err().error.is_retriable());
    let status = cluster.plimsoll(1, &["status", "--json"]).await.unwrap();
    assert!(status.contains("partitions offline: 1"), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_partition_is_offline_until_its_directory_returns() {
    let (mut cluster, _disks, [first, second]) = with_a_topic_on_each_disk().await;
    let other = tempfile::tempdir().unwrap();
    for directories in
        [vec![first.clone()], vec![first.clone()], vec![first.clone(), other.path().to_owned()]]
    {
        restart_with(&mut cluster, &directories).await;
        assert_offline(&cluster).await;
    }
    cluster.create_topic_on("created", &[1]).await;
    cluster.produce_until_accepted("created", "new", 100).await;

    restart_with(&mut cluster, &[first, other.path().to_owned(), second]).await;
    cluster.produce_until_accepted("t", "new", 100).await;
    assert_eq!(cluster.read_all("t").await, ["old", "new"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_copy_of_an_interrupted_move_does_not_take_its_place() {
    let (mut cluster, disks, [first, second]) = with_a_topic_on_each_disk().await;
    let copy = first.join("copy");
    copy_log(&second.join("t-0"), &copy);
    cluster.produce_until_accepted("t", "not copied", 100).await;
    std::fs::rename(copy, first.join("t-0.0123456789abcdef0123456789abcdef-future")).unwrap();

    for _ in 0..2 {
        restart_with(&mut cluster, std::slice::from_ref(&first)).await;
        assert_eq!(cluster.strays(1).await.len(), 1);
        assert_offline(&cluster).await;
    }
    let both = [first, second];
    let broken = Rule::new("broken", Effect::Errno(ErrorNumber(Errno::IO)));
    disks[1].faults().add(broken.on([Operation::Open, Operation::Create, Operation::Readdir])).unwrap();
    restart_with(&mut cluster, &both).await;
    assert_offline(&cluster).await;
    assert_eq!(cluster.strays(1).await.len(), 1);

    cluster.stop_member(1).await;
    disks[1].faults().clear();
    cluster.start_member(1).await;
    cluster.produce_until_accepted("t", "new", 100).await;
    assert_eq!(cluster.read_all("t").await, ["old", "not copied", "new"]);
    cluster.stop().await;
}

/// Writes two records, and gives broker 2 a stray that lacks the second.
async fn write_with_an_old_stray(cluster: &mut Cluster, replicas: &[i32]) {
    let disk = cluster.member(2).disk.path().to_owned();
    cluster.create_topic_on("t", replicas).await;
    cluster.produce_until_accepted("t", "old", 100).await;
    copy_log(&disk.join("t-0"), &disk.join("t-0.0123456789abcdef0123456789abcdef-stray"));
    cluster.produce_until_accepted("t", "not copied", 100).await;
}

/// Restarts broker 2 without its log, and waits until it has one again.
async fn lose_the_log(cluster: &mut Cluster) {
    let log = stop_without_the_log(cluster, 2).await.join("t-0");
    cluster.start_member(2).await;
    until("there is a log", async || log.exists()).await;
}

async fn with_an_old_stray_in_place_of_the_log(replicas: &[i32]) -> Cluster {
    let mut cluster = Cluster::start(3).await;
    write_with_an_old_stray(&mut cluster, replicas).await;
    cluster.stop_member(3).await;
    lose_the_log(&mut cluster).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stray_that_ends_before_the_log_start_is_kept_aside() {
    let mut cluster = Cluster::start(2).await;
    write_with_an_old_stray(&mut cluster, &[2]).await;
    cluster.delete_records("t").await;
    lose_the_log(&mut cluster).await;
    assert_eq!(cluster.produce_to_new_leader("t", "new", 100).await.unwrap(), 2);
    let read = fetch(&cluster.client(2).await, "t", 2).await;
    assert_eq!((read.error_code, read.log_start_offset), (0, 2));
    assert_eq!(cluster.strays(2).await.len(), 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_stray_does_not_win_recovery_with_offsets_that_it_lacks() {
    let mut cluster = Cluster::start(3).await;
    cluster.stop_member(3).await;
    let life = cluster.start_mortal_member(3).await;
    write_with_an_old_stray(&mut cluster, &[2, 3]).await;
    cluster.configure((2, "t"), "min.insync.replicas", "2").await;
    life.shutdown_background();
    cluster.bury(3);
    cluster.until_partition("the follower is fenced", "t", |it| it.isr_nodes == [2]).await;
    let uncommitted = request(None, "t", [batch().build()]).with_acks(1);
    let response = cluster.client(2).await.call_at(uncommitted, 11).await.unwrap();
    assert_eq!(response.responses[0].partition_responses[0].base_offset, 2);
    lose_the_log(&mut cluster).await;

    cluster.start_member(3).await;
    cluster.produce_until_accepted("t", "new", 100).await;
    assert_eq!(cluster.read_all("t").await, ["old", "not copied", "new"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_stray_does_not_make_the_other_replica_truncate() {
    let mut cluster = with_an_old_stray_in_place_of_the_log(&[2, 3]).await;
    cluster.start_member(3).await;
    cluster.until_partition("both are in sync", "t", |it| it.isr_nodes.len() == 2).await;
    let leader = cluster.client(cluster.partition("t", 1).await.unwrap().leader_id.0).await;
    until("the leader has no damage", async || fetch(&leader, "t", 1).await.error_code == 0).await;
    assert_eq!(cluster.read_all("t").await, ["old", "not copied"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_stray_of_the_only_replica_uses_no_offset_again() {
    let cluster = with_an_old_stray_in_place_of_the_log(&[2]).await;
    assert_eq!(cluster.produce_to_new_leader("t", "new", 100).await.unwrap(), 2);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_stray_of_another_name_uses_no_offset_again() {
    let mut cluster = Cluster::start(2).await;
    write_with_an_old_stray(&mut cluster, &[2]).await;
    let disk = cluster.member(2).disk.path().to_owned();
    let stray = |topic| disk.join(format!("{topic}-0.0123456789abcdef0123456789abcdef-stray"));
    std::fs::rename(stray("t"), stray("copy")).unwrap();
    lose_the_log(&mut cluster).await;
    assert_eq!(cluster.produce_to_new_leader("t", "new", 100).await.unwrap(), 2);
    assert!(cluster.strays(2).await.is_empty());
    cluster.stop().await;
}

/// Restarts `broker` without its log of `t`, and with no space for a new one.
async fn lose_the_log_on_a_full_disk(cluster: &mut Cluster, broker: i32) {
    cluster.create_topic_on("other", &[broker]).await;
    cluster.produce_until_accepted("other", "old", 100).await;
    cluster.member(broker).leave_free(0);
    until("the disk is full", async || cluster.produce("other", "large", 100_000).await.is_err()).await;
    stop_without_the_log(cluster, broker).await;
    cluster.start_member(broker).await;
}

/// Returns the broker's log directory.
async fn stop_without_the_log(cluster: &mut Cluster, broker: i32) -> PathBuf {
    cluster.stop_member(broker).await;
    let disk = cluster.member(broker).disk.path().to_owned();
    std::fs::remove_dir_all(disk.join("t-0")).unwrap();
    disk
}

async fn with_one_record_on(replicas: &[i32]) -> Cluster {
    let cluster = Cluster::start(*replicas.iter().max().unwrap()).await;
    cluster.create_topic_on("t", replicas).await;
    cluster.produce_until_accepted("t", "old", 100).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_was_never_synced_is_lost_unless_a_power_loss_explains_it() {
    for (keeps_directory, next_offset) in [(false, 1), (true, 0)] {
        let mut cluster = with_one_record_on(&[2]).await;
        let disk = stop_without_the_log(&mut cluster, 2).await;
        std::fs::write(disk.join("recovery-point-offset-checkpoint"), "0\n1\nt 0 0\n").unwrap();
        std::fs::remove_file(disk.join(".kafka_cleanshutdown")).unwrap();
        if keeps_directory {
            std::fs::create_dir(disk.join("t-0")).unwrap();
        }
        cluster.start_member(2).await;
        assert_eq!(cluster.produce_to_new_leader("t", "new", 100).await.unwrap(), next_offset);
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_restore_leaves_a_log_that_opens() {
    let mut cluster = with_one_record_on(&[2]).await;
    let segment = cluster.member(2).disk.path().join("t-0/00000000000000000000.log");
    let records = std::fs::read(&segment).unwrap();
    let disk = stop_without_the_log(&mut cluster, 2).await;
    std::fs::create_dir(disk.join("t-0")).unwrap();
    std::fs::write(segment.with_extension("log.restored.tmp"), records).unwrap();
    cluster.start_member(2).await;
    cluster.produce_until_accepted("t", "new", 100).await;
    assert_eq!(cluster.read_all("t").await, ["old", "new"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_replica_does_not_win_recovery_over_a_lost_log_on_a_full_disk() {
    let mut cluster = with_one_record_on(&[2, 3]).await;
    stop_without_the_log(&mut cluster, 3).await;
    cluster.produce_until_accepted("t", "alone", 100).await;
    lose_the_log_on_a_full_disk(&mut cluster, 2).await;
    cluster.start_member(3).await;
    // Both report their logs meanwhile.
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    assert!(cluster.produce("t", "early", 100).await.is_err());
    cluster.member(2).enlarge();
    cluster.produce_until_accepted("t", "new", 100).await;
    assert_eq!(fetch(&cluster.client(2).await, "t", 2).await.high_watermark, 3);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_checkpoint_of_an_earlier_topic_deletes_no_record() {
    // Kafka's controllers forget deletions.
    for (is_deletion_known, end) in [(true, 1), (false, 2)] {
        let mut cluster = with_one_record_on(&[2, 3]).await;
        let disk = stop_without_the_log(&mut cluster, 2).await;
        std::fs::write(disk.join("log-start-offset-checkpoint"), "0\n1\nt 0 1\n").unwrap();
        std::fs::write(disk.join("recovery-point-offset-checkpoint"), format!("0\n1\nt 0 {end}\n")).unwrap();
        if is_deletion_known {
            cluster.delete_topic("t", 1).await;
            cluster.create_topic_on("t", &[2, 3]).await;
            until("the new topic is served", async || cluster.high_watermark("t", 3).await == Some(0)).await;
            cluster.produce_until_accepted("t", "old", 100).await;
        }
        cluster.produce_until_accepted("t", "new", 100).await;
        cluster.stop_member(3).await;
        cluster.start_member(2).await;
        cluster.start_member(3).await;
        cluster.until_partition("both are in sync", "t", |it| it.isr_nodes.len() == 2).await;
        assert_eq!(cluster.log_start("t", 2).await, Some(0), "known: {is_deletion_known}");
        cluster.stop_member(3).await;
        assert_eq!(cluster.read_all("t").await, ["old", "new"]);
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_is_lost_on_a_full_disk_uses_no_offset_again() {
    for restarts in 0..2 {
        let mut cluster = with_one_record_on(&[2]).await;
        lose_the_log_on_a_full_disk(&mut cluster, 2).await;
        for _ in 0..restarts {
            cluster.stop_member(2).await;
            cluster.start_member(2).await;
        }
        cluster.member(2).enlarge();
        cluster.produce_until_accepted("t", "new", 100).await;
        assert_eq!(fetch(&cluster.client(2).await, "t", 1).await.high_watermark, 2, "{restarts} restarts");
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_topic_does_not_get_the_offsets_of_a_lost_log() {
    let mut cluster = with_one_record_on(&[2]).await;
    lose_the_log_on_a_full_disk(&mut cluster, 2).await;
    cluster.delete_topic("t", 1).await;
    cluster.member(2).enlarge();
    cluster.produce_until_accepted("other", "online", 100).await;
    cluster.create_topic_on("t", &[2]).await;
    cluster.produce_until_accepted("t", "new", 100).await;
    assert_eq!(cluster.high_watermark("t", 2).await, Some(1));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unclean_election_starts_it_empty_and_the_directory_is_forgotten() {
    let (mut cluster, _disks, [first, second]) = with_a_topic_on_each_disk().await;
    restart_with(&mut cluster, std::slice::from_ref(&first)).await;
    assert_offline(&cluster).await;
    cluster.configure((2, "t"), "unclean.leader.election.enable", "true").await;
    cluster.produce_until_accepted("t", "new", 100).await;
    let known = || std::fs::read_to_string(first.join(".plimsoll_directories")).unwrap();
    until("the directory is forgotten", async || !known().contains(second.to_str().unwrap())).await;

    restart_with(&mut cluster, &[first, second]).await;
    assert_eq!(cluster.read_all("t").await, ["new"]);
    assert_eq!(cluster.strays(1).await.len(), 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unclean_election_in_the_config_file_starts_it_empty_unless_it_is_overridden() {
    let (mut cluster, _disks, [first, _]) = with_a_topic_on_each_disk().await;
    cluster.configure((4, "1"), "unclean.leader.election.enable", "false").await;
    cluster.member(1).set("unclean.leader.election.enable", "true".to_owned());
    restart_with(&mut cluster, &[first]).await;
    assert_offline(&cluster).await;

    let unset = ["config", "unset", "broker/1", "unclean.leader.election.enable", "--yes"];
    cluster.plimsoll(1, &unset).await.unwrap();
    cluster.produce_until_accepted("t", "new", 100).await;
    assert_eq!(cluster.read_all("t").await, ["new"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_follower_is_not_elected_in_its_place() {
    let mut cluster = Cluster::start(3).await;
    let other = tempfile::tempdir().unwrap();
    let own = cluster.member(2).disk.path().display().to_string();
    let both = format!("{own},{}", other.path().display());
    cluster.create_topic_on("t", &[2, 3]).await;
    cluster.produce_until_accepted("t", "both", 100).await;
    cluster.stop_member(3).await;
    cluster.produce_until_accepted("t", "only on 2", 100).await;
    for directories in [both.clone(), other.path().display().to_string()] {
        cluster.stop_member(2).await;
        cluster.member(2).set("log.dirs", directories);
        cluster.start_member(2).await;
    }
    cluster.start_member(3).await;
    // Both brokers report their logs at least once a second.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    assert!(cluster.produce("t", "new", 100).await.is_err());

    cluster.stop_member(2).await;
    cluster.member(2).set("log.dirs", both);
    cluster.start_member(2).await;
    assert_eq!(cluster.read_all("t").await, ["both", "only on 2"]);
    cluster.stop().await;
}

/// Adds `second` to a node whose first directory has no room to list it, and puts `t` there.
async fn with_an_unlisted_directory(second: &Path) -> Cluster {
    let mut cluster = Cluster::start(1).await;
    cluster.create_topic_on("kept", &[1]).await;
    cluster.produce_until_accepted("kept", "old", 100).await;
    let first = &cluster.member(1).disk;
    let full = Rule::new("full", Effect::Errno(ErrorNumber(Errno::NOSPC)));
    first.faults().add(full.on([Operation::Write]).at(".plimsoll_directories.tmp")).unwrap();
    let directories = [first.path().to_owned(), second.to_owned()];
    restart_with(&mut cluster, &directories).await;
    cluster.create_topic_on("t", &[1]).await;
    cluster.produce_until_accepted("t", "old", 100).await;
    assert!(second.join("t-0").exists());
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_is_added_to_a_full_node_is_listed_once_there_is_space() {
    let second = tempfile::tempdir().unwrap();
    let mut cluster = with_an_unlisted_directory(second.path()).await;
    let first = &cluster.member(1).disk;
    first.faults().clear();
    let known = || std::fs::read_to_string(first.path().join(".plimsoll_directories")).unwrap_or_default();
    until("it is listed", async || known().lines().any(|line| Path::new(line) == second.path())).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_partition_of_an_unlisted_directory_is_offline_while_its_disk_is_not_mounted() {
    let folder = tempfile::tempdir().unwrap();
    let [second, unmounted] = ["second", "unmounted"].map(|name| folder.path().join(name));
    let mut cluster = with_an_unlisted_directory(&second).await;
    cluster.stop_member(1).await;
    std::fs::rename(&second, &unmounted).unwrap();
    // At the second start the mount point is formatted already.
    for _ in 0..2 {
        cluster.start_member(1).await;
        assert_offline(&cluster).await;
        cluster.stop_member(1).await;
    }

    std::fs::remove_dir_all(&second).unwrap();
    std::fs::rename(&unmounted, &second).unwrap();
    cluster.start_member(1).await;
    cluster.produce_until_accepted("t", "new", 100).await;
    assert_eq!(cluster.read_all("t").await, ["old", "new"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_consumer_gets_an_error_that_it_knows_from_a_failed_disk() {
    let (cluster, disks, _) = with_a_topic_on_each_disk().await;
    let failed = Rule::new("failed", Effect::Errno(ErrorNumber(Errno::IO)));
    disks[1].faults().add(failed.on([Operation::Write])).unwrap();
    assert!(cluster.produce("t", "refused", 100).await.is_err());
    let client = cluster.client(1).await;
    let error = async |version| fetch_at(&client, fetch_request("t", 0), version).await.error_code;
    until("the directory is offline", async || error(6).await == ResponseError::KafkaStorageError.code())
        .await;
    assert_eq!(error(5).await, ResponseError::NotLeaderOrFollower.code());
    cluster.stop().await;
}
