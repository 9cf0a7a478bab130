//! The log that a move has left in its source directory does not stand in for one that cannot be opened.

use quotafs::QuotaDir;
use quotafs::fault::{Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;
use storage::MetaProperties;
use wire::ids::DirectoryId;

use crate::cluster::{Cluster, until};
use crate::stray_logs::copy_log;

/// How the directory with the current log fails.
#[derive(Clone, Copy, Debug)]
enum Failure {
    /// Every call gets EIO, so the log is not even found.
    Disk,
    /// The log's files get this error.
    Log(Errno),
    Removed,
    /// An empty disk is formatted in its place.
    Replaced,
}

const UNREADABLE: [Failure; 3] = [Failure::Disk, Failure::Log(Errno::IO), Failure::Log(Errno::ACCESS)];

/// Moves broker 2's log to a new disk between two records, and stops the brokers, 2 last. Its old log is left behind.
async fn stop_with_a_duplicate(replicas: &[i32]) -> (Cluster, QuotaDir) {
    let mut cluster = Cluster::start(3).await;
    let target = QuotaDir::builder().quota(256 << 20).build().unwrap();
    let source = cluster.member(2).disk.path().to_owned();
    cluster.create_topic_on("t", replicas).await;
    cluster.produce_until_accepted("t", "old", 100).await;
    cluster.stop_member(2).await;
    copy_log(&source.join("t-0"), &source.join("copy"));
    cluster.member(2).set("log.dirs", format!("{},{}", source.display(), target.path().display()));
    cluster.start_member(2).await;

    let directory = format!("2={}", target.path().display());
    let arguments = ["partition", "move", "t-0", "--directory", &directory, "--wait", "--yes"];
    cluster.plimsoll(1, &arguments).await.unwrap();
    until("the log has moved", async || !source.join("t-0").exists()).await;
    cluster.until_partition("all are in sync", "t", |it| it.isr_nodes.len() == replicas.len()).await;
    cluster.produce_until_accepted("t", "moved", 100).await;
    cluster.stop_member(3).await;
    cluster.stop_member(2).await;
    std::fs::rename(source.join("copy"), source.join("t-0")).unwrap();
    (cluster, target)
}

async fn start_with_failure(cluster: &mut Cluster, target: &QuotaDir, failure: Failure) {
    target.faults().clear();
    let rule = |errno| Rule::new("broken", Effect::Errno(ErrorNumber(errno)));
    match failure {
        Failure::Disk => target.faults().add(rule(Errno::IO)).unwrap(),
        Failure::Log(errno) => {
            target.faults().add(rule(errno).on([Operation::Open]).at("t-0/*.log")).unwrap()
        }
        Failure::Replaced => {
            let mut properties = MetaProperties::read(target.path()).unwrap().unwrap();
            properties.directory_id = Some(DirectoryId::random());
            std::fs::remove_dir_all(target.path().join("t-0")).unwrap();
            std::fs::remove_file(target.path().join("replication-offset-checkpoint")).unwrap();
            std::fs::remove_file(target.path().join("recovery-point-offset-checkpoint")).unwrap();
            properties.write(target.path()).unwrap();
        }
        Failure::Removed => {
            let source = cluster.member(2).disk.path().display().to_string();
            cluster.member(2).set("log.dirs", source);
        }
    }
    cluster.start_member(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_replica_is_offline_until_its_current_log_opens() {
    for failure in UNREADABLE {
        let (mut cluster, target) = stop_with_a_duplicate(&[2]).await;
        start_with_failure(&mut cluster, &target, failure).await;
        cluster.until_partition("it is offline", "t", |it| it.offline_replicas.len() == 1).await;
        let refused = cluster.produce("t", "refused", 100).await.unwrap_err();
        assert!(refused.error.is_retriable(), "{failure:?}");

        cluster.stop_member(2).await;
        target.faults().clear();
        cluster.start_member(2).await;
        cluster.produce_until_accepted("t", "new", 100).await;
        assert_eq!(cluster.read_all("t").await, ["old", "moved", "new"], "{failure:?}");
        cluster.stop().await;
    }
}

/// Starts broker 2 once with each failure, and broker 3 beside the last.
async fn assert_no_truncation(failures: &[Failure]) {
    let (mut cluster, target) = stop_with_a_duplicate(&[2, 3]).await;
    let (last, earlier) = failures.split_last().unwrap();
    for failure in earlier {
        start_with_failure(&mut cluster, &target, *failure).await;
        cluster.until_partition("it is offline", "t", |it| it.offline_replicas.contains(&2.into())).await;
        cluster.stop_member(2).await;
    }
    start_with_failure(&mut cluster, &target, *last).await;
    cluster.start_member(3).await;
    if !matches!(last, Failure::Removed | Failure::Replaced) {
        cluster.stop_member(2).await;
        target.faults().clear();
        cluster.start_member(2).await;
    }
    cluster.until_partition("both are in sync", "t", |it| it.isr_nodes.len() == 2).await;
    cluster.produce_until_accepted("t", "new", 100).await;
    assert_eq!(cluster.read_all("t").await, ["old", "moved", "new"], "{failures:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_other_replica_does_not_truncate_while_the_current_log_is_unreadable() {
    for failure in UNREADABLE {
        assert_no_truncation(&[failure]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_other_replica_does_not_truncate_when_the_current_log_is_gone() {
    for failure in [Failure::Removed, Failure::Replaced] {
        assert_no_truncation(&[failure]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_other_replica_does_not_truncate_at_a_second_start() {
    for failure in [Failure::Disk, Failure::Removed] {
        assert_no_truncation(&[Failure::Log(Errno::ACCESS), failure]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_replica_starts_once_its_assigned_log_opens_and_is_no_newer() {
    let (mut cluster, target) = stop_with_a_duplicate(&[2]).await;
    let copy = cluster.member(2).disk.path().join("t-0");
    std::fs::remove_dir_all(&copy).unwrap();
    copy_log(&target.path().join("t-0"), &copy);
    start_with_failure(&mut cluster, &target, Failure::Log(Errno::NFILE)).await;
    cluster.until_partition("it is offline", "t", |it| it.offline_replicas.len() == 1).await;
    target.faults().clear();
    cluster.produce_until_accepted("t", "new", 100).await;
    assert_eq!(cluster.read_all("t").await, ["old", "moved", "new"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_log_that_cannot_be_opened_does_not_keep_the_current_one_offline() {
    let (mut cluster, _target) = stop_with_a_duplicate(&[2]).await;
    let rule = Rule::new("broken", Effect::Errno(ErrorNumber(Errno::IO)));
    cluster.member(2).disk.faults().add(rule.on([Operation::Open]).at("t-0/*.log")).unwrap();
    cluster.start_member(2).await;
    cluster.produce_until_accepted("t", "new", 100).await;
    assert_eq!(cluster.read_all("t").await, ["old", "moved", "new"]);
    cluster.stop().await;
}
