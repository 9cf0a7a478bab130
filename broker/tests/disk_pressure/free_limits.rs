//! `plimsoll free` deletes and moves no more than helps, and fills no other disk.

use kafka_protocol::messages::JoinGroupRequest;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::protocol::StrBytes;
use quotafs::fault::{Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;
use serde_json::json;

use super::support::*;
use crate::cluster::{Cluster, until};
use crate::commands::shell::{Shell, column};

const IN_VAIN: &str = "deleting every record would not be enough";
pub(super) const REFILLS: &str = "it fills again as its replicas catch up";

/// Saturates broker 2, which follows or leads `t`.
pub(super) async fn saturate_follower(cluster: &Cluster) {
    leave_free(disk(cluster, 2), 0);
    until("the follower is saturated", async || {
        drop(cluster.produce("t", "more", RECORD_BYTES).await);
        json(cluster.address(2), &[]).await["directories"][0]["state"] == "saturated"
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_deleted_for_a_watermark_that_no_deletion_reaches() {
    let mut settings = settings();
    settings.retain(|(key, _)| *key != "log.retention.check.interval.ms");
    let cluster = Cluster::start_with(1, |_| settings.clone()).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 8).await;
    // The trimmed segments stay until the next retention check, and must not count twice.
    shell.ok("plimsoll topic trim t --before 20 --yes").await;
    leave_free(disk(&cluster, 1), 18 * MIB);
    until_directory(&cluster, 1, 0, "watermark_level", "high").await;

    shell.fails("plimsoll free --up-to whole-topic --yes --wait 1s --dry-run", "would not be enough").await;
    shell.fails("plimsoll free --up-to whole-topic --yes", IN_VAIN).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(20..32));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_records_of_another_disk_do_not_justify_a_deletion() {
    let (cluster, disks) = start_with_two_disks().await;
    let shell = Shell::new(cluster.address(1));
    for (topic, segments, disk) in [("large", 8, &disks[0]), ("t", 2, &disks[1])] {
        write(&cluster, topic, &[1], segments).await;
        let path = disk.path().display();
        shell.ok(&format!("plimsoll partition move {topic}-0 --directory 1={path} --wait")).await;
    }
    leave_free(&disks[0], HIGH);
    until_directory(&cluster, 1, 0, "watermark_level", "high").await;
    leave_free(&disks[1], 0);
    until("the second disk is saturated", async || {
        leave_free(&disks[1], 0);
        drop(cluster.produce("t", "refused", RECORD_BYTES).await);
        json(cluster.address(1), &[]).await["directories"][1]["state"] == "saturated"
    })
    .await;
    leave_free(&disks[1], MIB / 2);

    shell.fails("plimsoll free --up-to all-records --yes --wait 1s", IN_VAIN).await;
    assert_eq!(shell.start_offset("t").await, 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trim_for_a_saturated_directory_ignores_the_need_of_an_online_one() {
    let cluster = start(2).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1, 2], 24).await;
    saturate_follower(&cluster).await;
    leave_free(disk(&cluster, 1), 18 * MIB);
    until_directory(&cluster, 1, 0, "watermark_level", "high").await;

    shell.ok("plimsoll free --up-to oldest-records --yes").await;
    // It lacked 4 MiB, so 6 MiB go, which is seven segments.
    assert!((1..=28).contains(&shell.start_offset("t").await));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_fell_behind_needs_room_for_its_leaders_log() {
    let cluster = start(3).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1, 2], 2).await;
    write(&cluster, "small", &[1, 2], 1).await;
    saturate_follower(&cluster).await;
    for _ in 0..72 {
        cluster.produce_until_accepted("t", "later", RECORD_BYTES).await;
    }

    leave_free(disk(&cluster, 3), CRITICAL);
    until_directory(&cluster, 3, 0, "watermark_level", "critical").await;
    let plan = shell.ok("plimsoll partition move t-0 --replicas 1,3 --dry-run").await;
    let is_warned = plan.contains("Broker 3 has") && plan.contains("would fill");

    leave_free(disk(&cluster, 3), 36 * MIB);
    until_directory(&cluster, 3, 0, "watermark_level", "low").await;
    // The writes above can make the leader's disk count as full soon, which would add options for it.
    until_directory(&cluster, 1, 0, "seconds_to_full", json!(null)).await;
    let mut options = shell.json("plimsoll free --dry-run").await["options"].take();
    options.as_array_mut().unwrap().retain(|option| option["risk"] == "lossless");
    assert_eq!((column(&options, "topic"), is_warned), (json!(["small"]), true), "{plan}");

    // The automatic mover takes the largest replica that fits. It starts no move while one is planned.
    cluster.configure(ALL_BROKERS, "log.dir.pressure.move.scope", "cluster").await;
    until("the small replica has moved", async || {
        assert_eq!(cluster.partition("t", 1).await.unwrap().replica_nodes, [1, 2]);
        cluster.partition("small", 1).await.unwrap().replica_nodes == [1, 3]
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_is_cancelled_when_its_target_loses_its_room() {
    let cluster = start(2).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 12).await;
    shell.ok("plimsoll config set broker/1 leader.replication.throttled.rate=1000").await;
    shell.ok("plimsoll config set topic/t 'leader.replication.throttled.replicas=*'").await;
    saturate(&cluster, 1, "t").await;

    let take_room = async {
        cluster.until_partition("the move begins", "t", |it| it.replica_nodes.len() == 2).await;
        leave_free(disk(&cluster, 2), HIGH);
    };
    let (printed, ()) =
        tokio::join!(shell.fails("plimsoll free --lossless", "no permitted option"), take_room);
    assert!(printed.contains("has no room for the rest of t-0"), "{printed}");
    cluster.until_partition("the move is cancelled", "t", |it| it.replica_nodes == [1]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_smallest_replica_that_is_enough_moves() {
    let cluster = start(2).await;
    for (topic, segments) in [("large", 12), ("enough", 7), ("tiny", 1)] {
        write(&cluster, topic, &[1], segments).await;
    }
    saturate(&cluster, 1, "large").await;

    let report = Shell::new(cluster.address(1)).json("plimsoll free --lossless").await;
    assert_eq!(column(&report["applied"], "topic"), json!(["enough"]));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_keys_of_a_compacted_topic_go_only_after_the_records_of_a_log() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "table", &[1], 14).await;
    cluster.configure((2, "table"), "min.compaction.lag.ms", "3600000").await;
    cluster.configure((2, "table"), "cleanup.policy", "compact").await;
    write(&cluster, "log", &[1], 5).await;
    saturate(&cluster, 1, "log").await;

    shell.fails("plimsoll free --up-to oldest-records --topic table --yes", "no permitted option").await;
    shell.ok("plimsoll free --up-to all-records --yes").await;
    assert_eq!(shell.start_offset("table").await, 0);
    cluster.stop().await;
}

/// Saturates broker 2, and makes it lack the last `records` of `t`.
async fn leave_backlog(cluster: &Cluster, segments: usize, records: u64) {
    write(cluster, "t", &[1, 2], segments).await;
    add_backlog(cluster, records).await;
}

pub(super) async fn add_backlog(cluster: &Cluster, records: u64) {
    saturate_follower(cluster).await;
    for _ in 0..records {
        cluster.produce_until_accepted("t", "backlog", RECORD_BYTES).await;
    }
}

/// Trims `topic` with `free`, after which the backlog saturates broker 2 again. Returns the start offset.
async fn refill(cluster: &Cluster, shell: &Shell, topic: &str) -> i64 {
    shell.fails(&format!("plimsoll free --up-to oldest-records --topic {topic} --yes"), REFILLS).await;
    let start = shell.start_offset(topic).await;
    assert!((1..40).contains(&start));
    until_directory(cluster, 2, 0, "state", "saturated").await;
    start
}

async fn start_with_backlog() -> (Cluster, Shell) {
    let cluster = start(2).await;
    let shell = Shell::new(cluster.address(1));
    leave_backlog(&cluster, 16, 80).await;
    (cluster, shell)
}

pub(super) async fn throttle_follower(shell: &Shell) {
    shell.ok("plimsoll config set broker/2 follower.replication.throttled.rate=1000").await;
    shell.ok("plimsoll config set topic/t 'follower.replication.throttled.replicas=*'").await;
}

pub(super) async fn start_with_throttled_backlog() -> (Cluster, Shell) {
    let (cluster, shell) = start_with_backlog().await;
    throttle_follower(&shell).await;
    (cluster, shell)
}

async fn start_refilled() -> (Cluster, Shell, i64) {
    let (cluster, shell) = start_with_backlog().await;
    let start = refill(&cluster, &shell, "t").await;
    (cluster, shell, start)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_was_killed_as_it_filled_costs_only_the_oldest_records() {
    let mut cluster = start(2).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1, 2], 24).await;
    saturate_follower(&cluster).await;
    restart_without_high_watermarks(&mut cluster, 2).await;

    let report = shell.json("plimsoll free --up-to whole-topic --yes").await;
    assert_eq!(column(&report["applied"], "risk"), json!(["oldest_records"]));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_foresees_whether_a_backlog_fits() {
    let ballast = [("log.dir.ballast.bytes", (40 * MIB).to_string())];
    let mut cluster = Cluster::start_with(2, |_| [settings(), ballast.to_vec()].concat()).await;
    let shell = Shell::new(cluster.address(1));
    let dry_run = "plimsoll free --up-to oldest-records --dry-run";
    write(&cluster, "t", &[1, 2], 48).await;
    saturate_follower(&cluster).await;
    restart_without_high_watermarks(&mut cluster, 2).await;
    cluster.produce_until_accepted("t", "backlog", RECORD_BYTES).await;
    shell.ok(dry_run).await;

    // This is less than the ballast, which the directory has to take again.
    for _ in 0..120 {
        cluster.produce_until_accepted("t", "backlog", RECORD_BYTES).await;
    }
    shell.fails(dry_run, "they would lack").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_counts_the_records_of_two_trims_once() {
    let settings = [settings(), vec![("log.dir.ballast.bytes", (40 * MIB).to_string())]].concat();
    let mut cluster = Cluster::start_with(1, |_| settings.clone()).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 48).await;
    commit(&cluster, "reader", "t", 32).await;
    cluster.add_member(2, &cluster.id(), settings).await;
    cluster.reassign("t", &[1, 2]).await;
    saturate_follower(&cluster).await;
    // The trims free 8 and 15 MiB from the same start, and this is 19 MiB.
    for _ in 0..80 {
        cluster.produce_until_accepted("t", "backlog", RECORD_BYTES).await;
    }

    let report = shell.fails("plimsoll free --up-to oldest-records --dry-run --json", REFILLS).await;
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    assert_eq!(column(&report["planned"], "risk"), json!(["consumed_records", "oldest_records"]));
    shell.fails("plimsoll free --up-to oldest-records --yes", REFILLS).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_run_deletes_for_a_backlog_while_the_leader_has_room() {
    let (cluster, shell, start) = start_refilled().await;
    shell.fails("plimsoll free --up-to whole-topic --dry-run", REFILLS).await;
    shell.fails("plimsoll free --up-to whole-topic --yes", "of their leaders' records").await;
    assert_eq!(shell.start_offset("t").await, start);

    // Space that returned later would take the leader below its watermark again.
    until("the leader has deleted the trimmed segments", async || {
        let files = disk(&cluster, 1).path().join("t-0").read_dir().unwrap();
        let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.contains(".log") && name[..20].parse::<i64>().unwrap() <= start).count() == 1
    })
    .await;
    leave_free(disk(&cluster, 1), HIGH);
    until_directory(&cluster, 1, 0, "watermark_level", "high").await;
    shell.run("plimsoll free --up-to oldest-records --yes").await;
    assert!(shell.start_offset("t").await > start);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_run_deletes_for_a_backlog_that_cannot_be_measured() {
    let (cluster, shell, start) = start_refilled().await;
    for broker in [1, 2] {
        let no_descriptor = Rule::new("no-descriptor", Effect::Errno(ErrorNumber(Errno::MFILE)));
        let faults = disk(&cluster, broker).faults();
        faults.add(no_descriptor.on([Operation::Opendir]).at("**/t-0")).unwrap();
        for consent in ["--dry-run", "--yes"] {
            shell.fails(&format!("plimsoll free --up-to whole-topic {consent}"), REFILLS).await;
        }
        faults.clear();
    }
    assert_eq!(shell.start_offset("t").await, start);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_run_deletes_other_topics_for_the_backlog_of_a_hidden_one() {
    let cluster = Cluster::start_with(2, |_| [settings(), authorizer()].concat()).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "visible", &[1, 2], 32).await;
    leave_backlog(&cluster, 1, 80).await;
    let start = refill(&cluster, &shell, "visible").await;
    shell.ok("plimsoll acl add --principal User:other --operation all --topic t").await;

    shell.fails("plimsoll free --up-to all-records --yes", REFILLS).await;
    assert_eq!(shell.start_offset("visible").await, start);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_run_deletes_for_a_backlog_because_another_partition_has_no_leader() {
    let mut cluster = start(3).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "side", &[3, 2], 1).await;
    shell.ok("plimsoll hold reassignment").await;
    leave_backlog(&cluster, 16, 80).await;
    let start = refill(&cluster, &shell, "t").await;
    cluster.until_partition("the follower is not in sync", "side", |it| it.isr_nodes.len() == 1).await;
    cluster.stop_member(3).await;
    cluster.until_partition("the partition has no leader", "side", |it| it.leader_id.0 == -1).await;

    shell.fails("plimsoll free --up-to all-records --yes", REFILLS).await;
    assert_eq!(shell.start_offset("t").await, start);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refilled_follower_does_not_keep_free_from_other_directories() {
    let (mut cluster, shell, start) = start_refilled().await;
    cluster.add_member(3, &cluster.id(), settings()).await;
    write(&cluster, "other", &[3], 16).await;
    shell.ok("plimsoll hold reassignment").await;
    leave_free(disk(&cluster, 3), HIGH);
    until_directory(&cluster, 3, 0, "watermark_level", "high").await;

    shell.fails("plimsoll free --up-to oldest-records --yes", REFILLS).await;
    assert!(shell.start_offset("other").await > 0);
    assert_eq!(shell.start_offset("t").await, start);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_does_not_keep_free_from_a_follower_that_producers_need() {
    let (cluster, shell, start) = start_refilled().await;
    let is_refilled =
        async || shell.json("plimsoll free --dry-run").await["directories"][1]["is_refilled"] == true;
    assert!(is_refilled().await);
    shell.ok("plimsoll config set topic/t min.insync.replicas=2 --yes").await;
    until("the follower knows that it is needed", async || !is_refilled().await).await;
    shell.run("plimsoll free --up-to oldest-records --yes").await;
    assert!(shell.start_offset("t").await > start);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_run_deletes_for_the_watermark_of_a_follower_that_copies_its_backlog() {
    let (cluster, shell) = start_with_throttled_backlog().await;
    leave_free(disk(&cluster, 2), 64 * MIB);
    until_directory(&cluster, 2, 0, "state", "online").await;
    until_directory(&cluster, 2, 0, "watermark_level", "normal").await;
    leave_free(disk(&cluster, 2), 15 * MIB);
    until_directory(&cluster, 2, 0, "watermark_level", "critical").await;

    shell.fails("plimsoll free --up-to all-records --dry-run", REFILLS).await;
    shell.fails("plimsoll free --up-to all-records --yes --wait 1s", REFILLS).await;
    assert_eq!(shell.start_offset("t").await, 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_has_caught_up_is_freed_again() {
    let cluster = start(2).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1, 2], 48).await;
    for _ in 0..2 {
        saturate_follower(&cluster).await;
        for _ in 0..6 {
            cluster.produce_until_accepted("t", "backlog", RECORD_BYTES).await;
        }
        let start = shell.start_offset("t").await;
        shell.ok("plimsoll free --up-to oldest-records --yes").await;
        assert!(shell.start_offset("t").await > start);
        until("the follower is in sync", async || {
            cluster.partition("t", 2).await.unwrap().isr_nodes.len() == 2
        })
        .await;
        // A report makes the broker look at its replicas at once.
        shell.ok("plimsoll free --dry-run").await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_trims_of_one_run_together_take_no_more_than_the_older_half() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 8).await;
    commit(&cluster, "reader", "t", 12).await;
    saturate(&cluster, 1, "t").await;
    // Half of the log is not enough.
    std::fs::write(disk(&cluster, 1).path().join("other"), [0; MIB as usize / 2]).unwrap();

    shell.run("plimsoll free --up-to oldest-records --yes --wait 1s").await;
    assert!((12..=16).contains(&shell.start_offset("t").await));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_joining_group_does_not_raise_the_risk_of_a_trim_for_a_watermark() {
    let mut settings = settings();
    settings.push(("group.initial.rebalance.delay.ms", "5000".to_owned()));
    let cluster = Cluster::start_with(1, |_| settings.clone()).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "read", &[1], 8).await;
    write(&cluster, "unread", &[1], 12).await;
    commit(&cluster, "reader", "read", 32).await;
    leave_free(disk(&cluster, 1), HIGH);
    until_directory(&cluster, 1, 0, "watermark_level", "high").await;

    let protocol = JoinGroupRequestProtocol::default().with_name("range".into());
    let join = JoinGroupRequest::default()
        .with_group_id(StrBytes::from("newcomer").into())
        .with_session_timeout_ms(6000)
        .with_rebalance_timeout_ms(6000)
        .with_protocol_type("consumer".into())
        .with_protocols(vec![protocol]);
    let client = cluster.client(1).await;
    let free = async {
        until("the group joins", async || shell.ok("plimsoll group list").await.contains("newcomer")).await;
        shell.json("plimsoll free --up-to oldest-records --yes --timeout 2m").await
    };
    let (joined, report) = tokio::join!(client.call_at(join, 3), free);
    assert_eq!(joined.unwrap().error_code, 0);
    assert_eq!(column(&report["applied"], "topic"), json!(["read"]));
    assert_eq!(column(&report["applied"], "risk"), json!(["consumed_records"]));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_survey_ends_when_the_disk_that_it_measures_stalls() {
    let mut settings = settings();
    settings.push(("log.dir.stall.timeout.ms", "5000".to_owned()));
    let mut cluster = Cluster::start(1).await;
    cluster.add_member(2, &cluster.id(), settings).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[2], 2).await;
    leave_free(disk(&cluster, 2), HIGH);
    until_directory(&cluster, 2, 0, "watermark_level", "high").await;

    let faults = disk(&cluster, 2).faults();
    faults.add(Rule::new("hang", Effect::Hang).on([Operation::Opendir]).at("**/t-0")).unwrap();
    let report = shell.run("timeout 60 plimsoll free --json").await;
    faults.clear();
    assert!(String::from_utf8_lossy(&report.stdout).contains("directories"), "{report:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_deleted_while_the_expired_records_cannot_be_measured() {
    let mut settings = settings();
    settings.retain(|(key, _)| *key != "log.retention.check.interval.ms");
    settings.push(("log.scrub.bytes.per.second", "0".to_owned()));
    let mut cluster = Cluster::start_with(1, |_| settings.clone()).await;
    write(&cluster, "expired", &[1], 12).await;
    // Without the scrubber, the older segments stay closed after a restart.
    cluster.stop_member(1).await;
    cluster.start_member(1).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 16).await;
    let faults = disk(&cluster, 1).faults();
    let no_descriptor = Rule::new("no-descriptor", Effect::Errno(ErrorNumber(Errno::MFILE)));
    faults.add(no_descriptor.on([Operation::Open]).at("**/expired-0/*")).unwrap();
    cluster.configure((2, "expired"), "retention.ms", "1").await;
    leave_free(disk(&cluster, 1), HIGH);
    until_directory(&cluster, 1, 0, "watermark_level", "high").await;

    let free = "plimsoll free --up-to oldest-records --topic t";
    for consent in ["--yes", "--dry-run"] {
        shell.fails(&format!("{free} {consent}"), "cannot measure").await;
    }
    faults.clear();
    shell.ok(&format!("{free} --yes")).await;
    assert_eq!(shell.start_offset("t").await, 0);
    cluster.stop().await;
}
