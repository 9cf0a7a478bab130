//! A hung disk blocks only its own logs.

use std::time::Duration;

use crate::support::*;
use quotafs::QuotaDir;
use quotafs::fault::{Effect, Operation, Rule};
use storage::{LogConfig, Placement, State};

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

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_writes_to_as_many_logs_at_once_as_it_has_write_threads() {
    let disk = QuotaDir::builder().quota(64 * MIB).build().unwrap();
    let manager = start(&[disk.path()]).await;
    manager.set_io_threads(Some(12));
    let mut logs = Vec::new();
    for number in 0..12 {
        logs.push(create(&manager, &format!("t{number}"), LogConfig::default()).await);
    }
    disk.faults().add(Rule::new("hang", Effect::Hang).on([Operation::Write])).unwrap();
    let appends =
        logs.into_iter().map(|log| tokio::spawn(async move { append(&log, 1, 1000).await.is_ok() }));
    let appends: Vec<_> = appends.collect();
    assert!(disk.faults().wait_for_hits("hang", 12, Duration::from_secs(60)));
    disk.faults().clear();
    for append in appends {
        assert!(append.await.unwrap());
    }
    manager.stop(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn as_many_logs_are_opened_at_once_as_there_are_recovery_threads() {
    let disk = QuotaDir::builder().quota(64 * MIB).build().unwrap();
    let manager = start(&[disk.path()]).await;
    for number in 0..8 {
        append(&create(&manager, &format!("t{number}"), LogConfig::default()).await, 1, 100).await.unwrap();
    }
    manager.stop(None).await;
    let rule = Rule::new("hang", Effect::Hang).on([Operation::Open]).at("t*/*");
    disk.faults().add(rule).unwrap();
    let config = storage::StorageConfig { recovery_threads: 5, ..config(&[disk.path()]) };
    let starting = tokio::spawn(start_with(config));
    assert!(disk.faults().wait_for_hits("hang", 5, Duration::from_secs(60)));
    disk.faults().clear();
    starting.await.unwrap().stop(None).await;
}

#[tokio::test]
async fn waiting_for_a_log_that_syncs_many_files_is_no_stall() {
    let disk = disk(32 * MIB);
    let manager = start(&[disk.path()]).await;
    let log = create(&manager, "t", LogConfig { segment_bytes: MIB, ..LogConfig::default() }).await;
    fill(&log, 0).await;
    manager.set_stall_timeout(Duration::from_secs(3));
    disk.faults()
        .add(Rule::new("slow", Effect::DelayMs(200)).on([Operation::Fdatasync]).at("t-0/*.log"))
        .unwrap();

    let (flushed, measured) = tokio::join!(log.flush(), async {
        wait_until("the flush has begun", || disk.faults().wait_for_hits("slow", 1, Duration::ZERO)).await;
        log.usage().await
    });
    flushed.and(measured).unwrap();
    assert!(disk.faults().wait_for_hits("slow", 20, Duration::ZERO), "the wait outlasts the timeout");
    assert!(!manager.directories()[0].stalled);
    manager.stop(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_and_the_return_of_a_full_directory_wait_for_no_sync_of_a_log() {
    let disk = disk(32 * MIB);
    let manager =
        start_with(storage::StorageConfig { checkpoint_interval_ms: 1, ..config(&[disk.path()]) }).await;
    let slow = create(&manager, "slow", LogConfig::default()).await;
    let large = create(&manager, "large", LogConfig::default()).await;
    let next = create(&manager, "next", LogConfig::default()).await;
    disk.faults().add(Rule::new("hang", Effect::Hang).on([Operation::Fdatasync]).at("slow-0/*.log")).unwrap();
    append(&slow, 0, 100).await.unwrap();
    assert!(disk.faults().wait_for_hits("hang", 1, DEADLINE));

    fill(&large, 0).await;
    wait_for(&manager, 0, State::Saturated).await;
    manager.delete(large.topic_partition()).await.unwrap();
    wait_for(&manager, 0, State::Online).await;
    append(&next, 0, 100).await.unwrap();
    disk.faults().clear();
    manager.stop(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_hangs_during_a_confirmed_removal_is_stalled() {
    let disk = disk(32 * MIB);
    let manager = start(&[disk.path()]).await;
    let log = create(&manager, "t", LogConfig { segment_bytes: MIB, ..LogConfig::default() }).await;
    fill(&log, 0).await;
    std::fs::remove_file(disk.path().join("t-0/00000000000000000000.log")).unwrap();
    wait_until("the log is detached", || manager.directories()[0].detached_logs == 1).await;
    manager.set_stall_timeout(Duration::from_secs(3));
    disk.faults()
        .add(Rule::new("hang", Effect::Hang).on([Operation::Unlink, Operation::Rename]).at("t-0/*"))
        .unwrap();

    let removal = tokio::spawn({
        let manager = manager.clone();
        async move { manager.confirm_removal(log.topic_partition()).await }
    });
    assert!(disk.faults().wait_for_hits("hang", 1, DEADLINE));
    wait_until("the stall is found", || manager.directories()[0].stalled).await;
    disk.faults().clear();
    drop(removal.await.unwrap());
    manager.stop(None).await;
}
