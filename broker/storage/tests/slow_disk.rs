//! A disk that hangs blocks what lies on it, and nothing else.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, reason = "a test may panic")]

mod support;

use std::time::Duration;

use quotafs::QuotaDir;
use quotafs::fault::{Effect, Operation, Rule};
use storage::{LogConfig, Placement};
use support::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_hangs_delays_no_other() {
    let hanging = QuotaDir::builder().quota(64 * MIB).build().unwrap();
    let healthy = tempfile::tempdir().unwrap();
    let manager = start(&[hanging.path(), healthy.path()]).await;
    let [on_hanging, on_healthy] = [0, 1].map(|index| manager.directories()[index].id.unwrap());
    let create = async |topic, directory| {
        manager
            .create(&partition(topic), Placement::Directory(directory), LogConfig::default())
            .await
            .unwrap()
    };
    let stuck = [
        create("stuck-a", on_hanging).await,
        create("stuck-b", on_hanging).await,
        create("stuck-c", on_hanging).await,
    ];
    let free = create("free", on_healthy).await;

    hanging.faults().add(Rule::new("hang", Effect::Hang).on([Operation::Write, Operation::Statfs])).unwrap();
    let waiting = stuck
        .clone()
        .map(|log| tokio::spawn(async move { append(&log, 1, 1000).await.map_err(|e| e.to_string()) }));
    assert!(hanging.faults().wait_for_hits("hang", 2, Duration::from_secs(60)));
    for number in 0..100 {
        append(&free, number, 1000).await.unwrap();
    }
    assert_eq!(numbers(&free).await.len(), 100);
    assert_eq!(manager.directories().len(), 2, "the states are known even so");
    assert!(waiting.iter().all(|append| !append.is_finished()));

    hanging.faults().clear();
    for (append, log) in waiting.into_iter().zip(&stuck) {
        append.await.unwrap().unwrap();
        assert_eq!(numbers(log).await, [1]);
    }
    manager.stop(None).await;
}
