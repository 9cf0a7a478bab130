//! The fill rate, the time to full and the fastest-growing topics.

use std::process::Stdio;

use quotafs::QuotaDir;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

use super::support::*;
use crate::cluster::{Cluster, until};

#[tokio::test(flavor = "multi_thread")]
async fn the_command_and_the_metrics_name_the_five_fastest_topics() {
    let metrics = metrics_address();
    // Use a long window, so that the measured fill rates hardly depend on the speed of the test.
    let extra = [("metrics.listener", metrics.clone()), ("log.dir.fill.window.ms", "120000".to_owned())];
    let cluster = Cluster::start_with(1, |_| extra.to_vec()).await;
    for number in 1..=7 {
        cluster.create_topic(&format!("t{number}"), 1).await;
        cluster.produce_until_accepted(&format!("t{number}"), "key", number * 100_000).await;
    }
    let mut directory = serde_json::Value::Null;
    until("there is a forecast with every topic", async || {
        directory = json(cluster.address(1), &[]).await["directories"][0].take();
        directory["growing_topics"][0]["topic"] == "t7"
    })
    .await;
    let growing = directory["growing_topics"].as_array().unwrap();
    assert_eq!(
        Vec::from_iter(growing.iter().map(|it| it["topic"].as_str().unwrap())),
        ["t7", "t6", "t5", "t4", "t3"]
    );
    let number = |value: &serde_json::Value| value.as_f64().unwrap();
    let fill = number(&directory["fill_bytes_per_second"]);
    assert!(
        (3.8..4.8).contains(&(fill / number(&growing[0]["bytes_per_second"]))),
        "t7 is a quarter: {directory}"
    );
    let left = fill * number(&directory["seconds_to_full"]) / number(&directory["usable_bytes"]);
    assert!((0.98..1.02).contains(&left), "{directory}");

    let text = stdout(log_dirs(cluster.address(1), &[]).await);
    assert!(text.contains("time to full") && text.contains("KiB/s") && text.contains("topic t7"), "{text}");
    let scraped = scrape(&metrics).await;
    let series = |name: &str| {
        scraped.lines().filter(|it| it.starts_with(&format!("plimsoll_log_directory_{name}{{"))).count()
    };
    let names =
        ["fill_bytes_per_second", "time_to_full_seconds", "watermark_level", "topic_growth_bytes_per_second"];
    assert_eq!(names.map(series), [1, 1, 1, 5], "{scraped}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_works_and_warns_on_a_disk_that_is_96_percent_full() {
    let (disk, home) = (QuotaDir::builder().quota(4096 * MIB).build().unwrap(), tempfile::tempdir().unwrap());
    let log = home.path().join("log");
    let mut dev = Command::new(PLIMSOLL);
    dev.args(["dev", "--listen", "127.0.0.1:0", "--data-dir"]).arg(disk.path()).kill_on_drop(true);
    let mut dev = dev.stdout(Stdio::piped()).stderr(std::fs::File::create(&log).unwrap()).spawn().unwrap();
    let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines();
    let greeting = lines.next_line().await.unwrap().unwrap();
    let address = greeting.split(' ').nth(4).unwrap().trim_end_matches('.');
    // Wait for the first disk usage sample, which the forecast needs as its baseline.
    until("the directory is measured", async || {
        json(address, &[]).await["directories"][0]["watermark_level"] == "normal"
    })
    .await;
    std::fs::write(disk.path().join("photos"), vec![1; 64 * MIB as usize]).unwrap();
    disk.set_quota(used_bytes(&disk) * 100 / 96).unwrap();
    let logged = |text: &str| std::fs::read_to_string(&log).unwrap().contains(text);
    until("the watermark is logged", async || logged("passed its critical watermark")).await;
    librdkafka::produce(address, "greetings", &[], [("key".into(), "hello".into())]).await;
    let records = librdkafka::consume(address, "greetings", 0).await;
    assert_eq!(Vec::from_iter(records.iter().map(|record| &record.value)), [b"hello"]);
    until("the forecast is logged", async || logged("will be full soon")).await;
    dev.kill().await.unwrap();
}
