//! Tests that a full disk and a failed one are each reported as what they are.

use quotafs::fault::{Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, prlimit};

use super::requests::*;
use super::{BOTH, MIB};
use crate::monitoring::process::{Process, started};

async fn with_topic() -> Process {
    let [node] = started([BOTH], &[]).await;
    create(&node, "t", 1, &[]).await.unwrap();
    until_produced(&node, "t").await;
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_broker_is_ready_and_a_refused_topic_names_the_cause() {
    let node = with_topic().await;
    node.fill();
    assert_ne!(produce(&node, "t", 100_000).await, 0);
    node.until_status("the controller knows", |status| status.to_string().contains("saturated")).await;
    until_committed(&node, "t").await;
    let refusal = create(&node, "u", 1, &[]).await.unwrap_err();
    assert!(refusal.contains("log directories of broker 1 are full"), "{refusal}");
    node.until_ready().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_whose_only_disk_has_failed_is_not_ready() {
    let node = with_topic().await;
    let broken = Rule::new("broken", Effect::Errno(ErrorNumber(Errno::IO))).on([Operation::Write]);
    node.disk.faults().replace(vec![broken.at("data/t-0")]).unwrap();
    assert_ne!(produce(&node, "t", 1000).await, 0);
    node.until_status("it is fenced", |status| status.to_string().contains("fenced\"")).await;
    for path in ["/health/ready", "/health"] {
        node.until_response(path, 503, "no log directory works").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_size_limit_is_logged() {
    let mut node = with_topic().await;
    prlimit(Some(node.pid()), Resource::Fsize, Rlimit { current: Some(5 * MIB), maximum: None }).unwrap();
    while produce(&node, "t", 900_000).await == 0 {}
    node.until_logged(&["File too large", "ulimit -f"]).await;
    assert!(!node.has_exited());
}
