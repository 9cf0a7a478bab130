//! A filesystem that runs out of inodes while it has space.

use tokio::process::Command;

use super::support::*;
use crate::cluster::{Cluster, until};
use crate::commands::shell::Shell;

#[tokio::test(flavor = "multi_thread")]
async fn the_forecast_the_watermarks_status_metrics_and_advice_cover_inodes() {
    let metrics = metrics_address();
    let extra = [
        ("metrics.listener", metrics.clone()),
        ("offsets.topic.replication.factor", "1".to_owned()),
        ("offsets.topic.num.partitions", "1".to_owned()),
        ("log.dir.fill.window.ms", "12000".to_owned()),
    ];
    let cluster = Cluster::start_with(1, |_| extra.to_vec()).await;
    // Create five larger topics, so that the topic with the most segments is not in the top five by size.
    for number in 0..5 {
        cluster.create_topic(&format!("large{number}"), 1).await;
        cluster.produce_until_accepted(&format!("large{number}"), "key", 100_000).await;
    }
    commit(&cluster, "group", "large0", 0).await;
    leave_free_inodes(disk(&cluster, 1), 5000);
    until("the inodes are measured", async || {
        metric(&metrics, "log_directory_free_inodes").await.is_some_and(|free| free <= 5000.0)
    })
    .await;
    write_small_segments(&cluster, "t", 60).await;

    leave_free_inodes(disk(&cluster, 1), 30);
    until_directory(&cluster, 1, 0, "watermark_level", "high").await;
    until("the inodes have a forecast", async || {
        metric(&metrics, "log_directory_time_to_no_inodes_seconds").await.is_some()
    })
    .await;
    assert_eq!(metric(&metrics, "log_directory_free_inodes").await, Some(30.0));
    assert!(stdout(log_dirs(cluster.address(1), &[]).await).contains("inodes: 30 of"));
    let status =
        Command::new(PLIMSOLL).args(["status", "--broker", &cluster.address(1).to_string()]).output().await;
    assert!(String::from_utf8(status.unwrap().stdout).unwrap().contains(" 30 inodes"));

    use_up_inodes(&cluster, "t").await;
    commit(&cluster, "group", "large0", 1).await;
    assert!(stdout(log_dirs(cluster.address(1), &[]).await).contains("no free inodes"));
    let advice = stdout(log_dirs(cluster.address(1), &["--advise"]).await);
    assert!(advice.contains("It is short of inodes"), "{advice}");
    let plan = Shell::new(cluster.address(1)).ok("plimsoll free --dry-run").await;
    assert!(plan.contains(" inodes to come back online."), "{plan}");
    let options = json(cluster.address(1), &["--advise"]).await["directories"][0]["options"].take();
    let frees_most = |it: &serde_json::Value| it["topic"] == "t" && it["freed_inodes"].as_u64() > Some(90);
    assert!(options.as_array().unwrap().iter().any(frees_most), "{options}");
    cluster.stop().await;
}
