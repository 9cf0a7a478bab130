//! Tests a copy-on-write filesystem, where even an overwrite needs free space, while another program keeps the disk
//! full.

use quotafs::QuotaDir;

use super::support::*;
use crate::cluster::{Cluster, until};

async fn delete(cluster: &Cluster, topic: &str) {
    leave_free(disk(cluster, 1), 0);
    cluster.delete_topic(topic, 1).await;
    let log = disk(cluster, 1).path().join(format!("{topic}-0"));
    until("the log is deleted", async || !log.exists()).await;
}

async fn restart(cluster: &mut Cluster) {
    cluster.stop_member(1).await;
    leave_free(disk(cluster, 1), 0);
    cluster.start_member(1).await;
}

async fn start(topics: &[&str]) -> Cluster {
    let disk = QuotaDir::builder().quota(512 * MIB).copy_on_write().build().unwrap();
    let cluster = Cluster::start_on(disk, settings()).await;
    for topic in topics {
        write(&cluster, topic, &[1], 1).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quorum_claims_the_ballast_and_then_uses_its_own_reserve() {
    let mut cluster = start(&["first", "second", "third", "kept"]).await;
    let reserve = disk(&cluster, 1).path().join("__cluster_metadata-0/reserve");
    let reserve_bytes = || reserve.metadata().unwrap().len();
    let whole_bytes = reserve_bytes();

    delete(&cluster, "first").await;
    until_directory(&cluster, 1, 0, "state", "saturated").await;
    assert_eq!(reserve_bytes(), whole_bytes);
    delete(&cluster, "second").await;
    restart(&mut cluster).await;
    delete(&cluster, "third").await;
    assert!(reserve_bytes() < whole_bytes);
    assert_eq!(consume(&cluster, "kept").await, [0, 1, 2, 3]);

    leave_free(disk(&cluster, 1), 256 * MIB);
    until_directory(&cluster, 1, 0, "state", "online").await;
    until("the reserve is whole again", async || reserve_bytes() == whole_bytes).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_on_a_full_disk_claims_the_ballast() {
    let mut cluster = start(&["kept"]).await;
    restart(&mut cluster).await;
    until_directory(&cluster, 1, 0, "state", "saturated").await;
    assert_eq!(consume(&cluster, "kept").await, [0, 1, 2, 3]);
    cluster.stop().await;
}
