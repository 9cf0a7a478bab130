//! Tests what happens when a replica's files are deleted externally while the broker runs.

use std::path::Path;

use crate::cluster::{Cluster, until};
use broker::api::broker::log_dirs::RestoreLogDirsRequest;

/// Deletes a directory in one step. A running broker would rewrite the first files while the others are removed.
pub(crate) fn delete_at_once(directory: &Path) {
    let aside = directory.with_file_name("aside");
    std::fs::rename(directory, &aside).unwrap();
    std::fs::remove_dir_all(aside).unwrap();
}

async fn in_sync(cluster: &Cluster, replicas: usize) {
    until(&format!("{replicas} replicas are in sync"), async || {
        let partition = cluster.partition("t", 1).await;
        partition.is_some_and(|it| it.isr_nodes.len() == replicas && it.leader_id.0 > 0)
    })
    .await;
}

/// A replica whose files are deleted leaves the ISR while the others keep serving. It rejoins without a restart
/// once the files are restored.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_files_leaves_the_isr_until_they_are_restored() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic("t", 3).await;
    cluster.produce_until_accepted("t", "a", 100).await;
    in_sync(&cluster, 3).await;
    let leader = cluster.partition("t", 1).await.unwrap().leader_id.0;
    let folder = cluster.member(leader).disk.path().join("t-0");
    delete_at_once(&folder);
    in_sync(&cluster, 2).await;
    cluster.produce_until_accepted("t", "b", 100).await;
    assert!(!folder.exists(), "nothing is written there before someone says so");

    let answer = cluster.client(leader).await.call(RestoreLogDirsRequest::default()).await.unwrap();
    let logs = &answer.read().unwrap().directories[0].logs;
    assert!(logs.len() == 1 && logs[0].error.is_none() && logs[0].lost_offsets.is_empty(), "{logs:?}");
    in_sync(&cluster, 3).await;
    // Stop every broker except the restored one and the controller (broker 1), and check that all records are still
    // readable.
    for id in 1..=3 {
        if id != leader && id != 1 {
            cluster.stop_member(id).await;
        }
    }
    assert_eq!(cluster.read_all("t").await, ["a", "b"]);
    cluster.stop().await;
}

/// A replica that starts with a `plimsoll.lacking` file, which marks records as missing, must clear the marker and
/// end up in sync, whether or not there is another replica to copy from.
#[tokio::test(flavor = "multi_thread")]
async fn the_marker_for_missing_records_is_cleared_with_or_without_another_replica() {
    for replicas in [2, 1] {
        let mut cluster = Cluster::start(i32::from(replicas)).await;
        cluster.create_topic("t", replicas).await;
        for value in ["a", "b", "c"] {
            cluster.produce_until_accepted("t", value, 100).await;
        }
        in_sync(&cluster, replicas as usize).await;

        let id = i32::from(replicas);
        let marker = cluster.member(id).disk.path().join("t-0/plimsoll.lacking");
        cluster.stop_member(id).await;
        std::fs::write(&marker, "1").unwrap();
        cluster.start_member(id).await;
        until("the marker is removed", async || !marker.exists()).await;

        in_sync(&cluster, replicas as usize).await;
        assert_eq!(cluster.read_all("t").await, ["a", "b", "c"]);
        cluster.stop().await;
    }
}
