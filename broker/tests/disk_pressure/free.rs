//! `plimsoll free`

use std::time::Duration;

use quotafs::fault::{Effect, Operation, Rule};
use serde_json::json;

use super::support::*;
use crate::cluster::Cluster;
use crate::commands::shell::{Shell, column};

/// Starts three brokers whose disks are full, mostly with topic `t`. A group has consumed two thirds of `t` and
/// none of topic `other`.
async fn full_cluster() -> Cluster {
    let cluster = start(3).await;
    write(&cluster, "t", &[1, 2, 3], 12).await;
    write(&cluster, "other", &[1, 2, 3], 2).await;
    commit(&cluster, "reader", "t", 32).await;
    for id in 1..=3 {
        leave_free(disk(&cluster, id), 0);
    }
    for id in 1..=3 {
        crate::cluster::until("the broker is full", async || {
            drop(cluster.produce("t", "refused", RECORD_BYTES).await);
            json(cluster.address(id), &[]).await["directories"][0]["state"] == "saturated"
        })
        .await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_frees_a_full_cluster_with_no_more_loss_than_it_takes() {
    let cluster = full_cluster().await;
    let shell = Shell::new(cluster.address(2));
    let listed = shell.fails("plimsoll free", "choose with --lossless").await;
    assert!(listed.contains("Frees brokers 1,2,3.") && listed.contains("plimsoll topic trim"), "{listed}");
    shell.fails("plimsoll free --lossless", "no permitted option is left").await;
    shell.fails("plimsoll free --up-to whole-topic", "needs --yes").await;
    shell
        .fails("plimsoll free --up-to consumed-records --topic other --yes", "no permitted option is left")
        .await;
    shell.fails("plimsoll free --topic typo", "topic typo: no such topic").await;
    shell.fails("plimsoll free --lossless --dry-run", "would not be enough").await;
    let rehearsal = shell.json("plimsoll free --up-to whole-topic --yes --dry-run").await;
    assert_eq!(
        (&rehearsal["applied"], column(&rehearsal["planned"], "risk")),
        (&json!([]), json!(["consumed_records"]))
    );

    let report = shell.json("plimsoll free --up-to whole-topic --yes").await;
    assert_eq!(column(&report["applied"], "risk"), json!(["consumed_records"]));
    assert_eq!(column(&report["directories"], "state"), json!(["online", "online", "online"]));
    // The directories are past their watermarks, but for the same shortage.
    crate::cluster::until("the brokers have measured them", async || {
        let again = shell.json("plimsoll free --up-to whole-topic --yes").await;
        assert_eq!(again["applied"], json!([]));
        column(&again["directories"], "needed_bytes").as_array().unwrap().iter().all(|it| it != 0)
    })
    .await;
    shell.ok("echo resumed | plimsoll topic produce other").await;
    // Each directory lacked 4 MiB, so 6 MiB go, which is seven segments.
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(28..48));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn space_that_returns_during_the_survey_makes_the_deletion_smaller() {
    let cluster = start(1).await;
    write(&cluster, "t", &[1], 12).await;
    commit(&cluster, "reader", "t", 42).await;
    saturate(&cluster, 1, "t").await;

    // The survey reads the log to find the group's position, after it has measured a need of 4 MiB.
    let disk = disk(&cluster, 1);
    disk.faults().add(Rule::new("hang", Effect::Hang).on([Operation::Read]).at("**/t-0/*")).unwrap();
    let enlarge = async {
        let is_hanging = async || disk.faults().wait_for_hits("hang", 1, Duration::ZERO);
        crate::cluster::until("the survey reads the log", is_hanging).await;
        leave_free(disk, 4 * MIB + MIB / 2);
        disk.faults().clear();
    };
    let shell = Shell::new(cluster.address(1));
    tokio::join!(shell.ok("plimsoll free --up-to consumed-records --yes"), enlarge);
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(4..48));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_deleted_while_space_returns_during_every_survey() {
    let cluster = start(1).await;
    write(&cluster, "t", &[1], 12).await;
    commit(&cluster, "reader", "t", 42).await;
    saturate(&cluster, 1, "t").await;

    let disk = disk(&cluster, 1);
    // A survey and the measurement after it list the log three times.
    let hang = |step: u32| Rule::new(step.to_string(), Effect::Hang).on([Operation::Opendir]).at("**/t-0");
    disk.faults().add(hang(0)).unwrap();
    let enlarge = async {
        let mut needed = 4 * MIB;
        for step in 0..15 {
            let is_hanging = async || disk.faults().wait_for_hits(&step.to_string(), 1, Duration::ZERO);
            crate::cluster::until("the log is listed", is_hanging).await;
            needed -= needed / 6;
            leave_free(disk, 5 * MIB - needed);
            if step == 14 {
                leave_free(disk, 100 * MIB);
                disk.faults().clear();
            } else {
                disk.faults().replace(vec![hang(step + 1)]).unwrap();
            }
        }
    };
    let shell = Shell::new(cluster.address(1));
    tokio::join!(shell.ok("plimsoll free --up-to consumed-records --yes"), enlarge);
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..48));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lossless_options_move_a_replica_and_leave_a_hold_alone() {
    let cluster = start(2).await;
    write(&cluster, "-t", &[1], 8).await;
    cluster.configure(ALL_BROKERS, "movements.held", "return").await;
    saturate(&cluster, 1, "-t").await;

    let shell = Shell::new(cluster.address(1));
    let printed = shell.fails("plimsoll free --lossless", "a hold keeps it so").await;
    assert!(printed.contains("$ plimsoll partition move"), "{printed}");
    shell.ok("plimsoll hold --release; plimsoll free --lossless").await;
    until_directory(&cluster, 1, 0, "state", "online").await;
    assert_eq!(consume(&cluster, "-t").await, Vec::from_iter(0..32));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs script"]
async fn an_option_is_picked_and_confirmed_on_a_terminal() {
    let cluster = start(1).await;
    write(&cluster, "t", &[1], 12).await;
    commit(&cluster, "reader", "t", 32).await;
    saturate(&cluster, 1, "t").await;
    let shell = Shell::new(cluster.address(1));
    crate::cluster::until("the group's offsets are known", async || {
        shell.json("plimsoll free --dry-run").await["options"][0]["risk"] == "consumed_records"
    })
    .await;

    let (_, advice) = shell.on_terminal("plimsoll log-dirs --advise", "").await;
    assert!(advice.contains("plimsoll topic delete") && !advice.contains("--yes"), "{advice}");
    let (is_done, shown) = shell.on_terminal("plimsoll free", "99\n1\nn\nq\n").await;
    assert!(!is_done && shown.contains("no such option") && shown.contains("still saturated"), "{shown}");
    let (is_done, shown) = shell.on_terminal("plimsoll free", "1\ny\nq\n").await;
    assert!(
        is_done && shown.contains("Delete 28 records of t?") && shown.contains("writes resume"),
        "{shown}"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn part_of_a_single_segment_is_freed_although_the_output_is_on_a_full_disk() {
    // A split needs a reserve, so the ballast has its default size.
    let ballast = vec![("log.dir.ballast.bytes", (40 * MIB).to_string())];
    let cluster = Cluster::start_with(1, |_| [settings(), ballast.clone()].concat()).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create t -c segment.bytes=1GiB").await;
    // Samples are then rare, so the directory fills between two of them.
    cluster.configure(ALL_BROKERS, "log.dir.fill.window.ms", "600000").await;
    for offset in 0..300 {
        cluster.produce_until_accepted("t", &offset.to_string(), 100_000).await;
    }
    saturate(&cluster, 1, "t").await;

    assert!(
        shell.json("plimsoll free --dry-run").await["directories"][0]["needed_bytes"].as_u64()
            >= Some(9 * MIB)
    );
    shell.fails("plimsoll free --up-to all-records --yes >/dev/full", "its output was not written").await;

    until_directory(&cluster, 1, 0, "state", "online").await;
    let first = consume(&cluster, "t").await[0];
    assert!((104..210).contains(&first), "10 MiB were lacking, and {first} records of 100 kB are gone");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_run_sees_the_files_that_wait_for_their_delay() {
    let delays = ["log.segment.delete.delay.ms", "log.retention.check.interval.ms"];
    let mut defaults = settings();
    defaults.retain(|(key, _)| !delays.contains(key));
    let cluster = Cluster::start_with(1, |_| defaults.clone()).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 24).await;
    write(&cluster, "deleted", &[1], 2).await;
    shell.ok("plimsoll topic delete deleted --yes").await;
    leave_free(disk(&cluster, 1), HIGH);
    until_directory(&cluster, 1, 0, "watermark_level", "high").await;

    let printed = shell.ok("plimsoll free --up-to all-records --yes").await;
    assert!(printed.contains("retention.bytes=") && printed.contains("full again"), "{printed}");
    // It lacked 6.8 MiB, of which the deleted topic returns 2, so 7.3 MiB go, which is eight segments.
    assert_eq!(shell.start_offset("t").await, 32);
    assert_eq!(shell.json("plimsoll free --up-to all-records --yes").await["applied"], json!([]));
    assert_eq!(shell.json("plimsoll topic describe t").await["configs"], json!({}));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_under_way_comes_first_and_its_throttle_is_named() {
    let cluster = start(2).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 12).await;
    shell.ok("plimsoll config set broker/1 leader.replication.throttled.rate=1000").await;
    shell.ok("plimsoll config set topic/t 'leader.replication.throttled.replicas=*'").await;
    saturate(&cluster, 1, "t").await;
    shell.ok("plimsoll partition move t-0 --replicas 2").await;

    let cause = "throttles it to 1000 B/s with leader.replication.throttled.rate";
    shell.fails("plimsoll free --lossless --wait 1s", cause).await;
    assert!(shell.ok("plimsoll partition moves 2>&1").await.contains(cause));
    let lift = "{ grep -q Waiting; plimsoll config unset broker/1 leader.replication.throttled.rate; cat; }";
    shell.ok(&format!("plimsoll free --up-to whole-topic --yes | {lift}")).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..48));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sixth_topic_is_trimmed_before_the_risk_rises() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    // These have one record in each partition, so no older half.
    for topic in ["a", "b", "c", "d", "e"] {
        shell.ok(&format!("plimsoll topic create {topic} -p 5")).await;
        let record = format!("seq -f %0900000g 1 | plimsoll topic produce {topic} -p $p");
        shell.ok(&format!("for p in 0 1 2 3 4; do {record}; done")).await;
    }
    write(&cluster, "logs", &[1], 4).await;
    saturate(&cluster, 1, "logs").await;
    leave_free(disk(&cluster, 1), 4 * MIB);

    let report = shell.json("plimsoll free --up-to all-records --yes").await;
    assert_eq!(column(&report["applied"], "topic"), json!(["logs"]));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_topic_is_offered_if_it_is_consumed_or_named() {
    let cluster = start(1).await;
    for topic in ["a", "b", "c", "d", "e"] {
        write(&cluster, topic, &[1], 3).await;
    }
    write(&cluster, "read", &[1], 2).await;
    write(&cluster, "named", &[1], 1).await;
    commit(&cluster, "reader", "read", 8).await;
    saturate(&cluster, 1, "a").await;

    let shell = Shell::new(cluster.address(1));
    crate::cluster::until("the consumed records are the first option", async || {
        let first = &shell.json("plimsoll free --dry-run").await["options"][0];
        first["risk"] == "consumed_records" && first["topic"] == "read"
    })
    .await;
    assert_eq!(shell.json("plimsoll free --dry-run --topic named").await["options"][0]["topic"], "named");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_deleted_only_if_the_files_of_all_logs_are_enough() {
    let cluster = start(1).await;
    write(&cluster, "t", &[1], 2).await;
    let outside = disk(&cluster, 1).path().join("large");
    std::fs::write(&outside, vec![1; 8 * MIB as usize]).unwrap();
    saturate(&cluster, 1, "t").await;

    let shell = Shell::new(cluster.address(1));
    crate::cluster::until("the logs are known to be too small", async || {
        shell.json("plimsoll free --dry-run").await["directories"][0]["is_full_without_logs"] == true
    })
    .await;
    shell.fails("plimsoll free --up-to whole-topic --yes", "would not be enough").await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..8));

    std::fs::rename(outside, disk(&cluster, 1).path().join("t-0/large")).unwrap();
    shell.ok("plimsoll free --up-to whole-topic --yes").await;
    until_directory(&cluster, 1, 0, "state", "online").await;
    cluster.stop().await;
}
