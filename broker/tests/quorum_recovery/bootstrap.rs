//! A sole controller never starts with empty or older metadata unless it is told to.

use std::fs;
use std::path::Path;

use metadata::quorum::Checkpoint;

use super::server::servers;
use crate::cluster::until;

fn touch(path: &Path) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, "content").unwrap();
}

fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::write(to.join(file.file_name()), fs::read(file.path()).unwrap()).unwrap();
    }
}

#[tokio::test]
async fn no_command_bootstraps_beside_partition_data_or_kafkas_metadata() {
    for (file, expected) in [
        ("orders-0/00000000000000000007.log", "orders-0 holds partition data"),
        ("orders-0.0123-stray/00000000000000000000.log", "-stray holds partition data"),
        ("__cluster_metadata-0/00000000000000000512.log", "Apache Kafka"),
        ("__cluster_metadata-0/00000000000000000512-0000000001.checkpoint", "Apache Kafka"),
        ("__cluster_metadata-0/quorum-state", "Apache Kafka"),
    ] {
        let [mut server] = servers(1);
        server.format(&[]).unwrap();
        touch(&server.data().join(file));
        server.start().refuses(expected).await;
        server.start_dev(&[]).refuses(expected).await;
        assert!(server.format(&[]).unwrap_err().contains(expected));
        assert_eq!(server.format(&["--force-new-quorum"]).is_err(), expected == "Apache Kafka");
        assert!(server.data().join(file).exists() && !server.quorum().join("log.0").exists());
    }
}

#[tokio::test]
async fn an_unformatted_metadata_directory_is_refused_and_a_foreign_directory_is_ignored() {
    let [mut server] = servers(1);
    touch(&server.data().join("backup-2024/db.sql"));
    server.format(&[]).unwrap();
    fs::remove_dir_all(server.metadata()).unwrap();
    server.start().refuses("is not formatted").await;
    server.format(&[]).unwrap();
    server.start().create("t").await;
}

#[tokio::test]
async fn a_forced_quorum_starts_once_with_new_producer_ids() {
    let [mut server] = servers(1);
    server.format(&[]).unwrap();
    server.start().create("t").await;
    let mut issued = server.new_producer_id().await;
    assert!(server.format(&["--force-new-quorum"]).unwrap_err().contains("is in use by another process"));
    for _ in 0..2 {
        server.kill();
        for name in ["log.0", "log.1"] {
            fs::write(server.quorum().join(name), "damaged").unwrap();
        }
        server.start().refuses("plimsoll rebuild-topics").await;
        server.format(&["--force-new-quorum"]).unwrap();
        let id = server.start().new_producer_id().await;
        assert!(id > issued + 1000, "{id} after {issued}");
        issued = id;
        until("the permission is used up", async || !server.quorum().join("force-new-quorum").exists()).await;
    }
    let kept = fs::read_dir(server.quorum())
        .unwrap()
        .filter_map(|entry| fs::read(entry.unwrap().path().join("log.0")).ok());
    assert_eq!(kept.collect::<Vec<_>>(), [b"damaged"; 2]);
    server.kill();
    fs::remove_dir_all(server.quorum()).unwrap();
    server.start().refuses("holds no metadata").await;
    assert!(!server.quorum().exists());
}

#[tokio::test]
async fn dev_replaces_only_lost_metadata() {
    let [mut server] = servers(1);
    server.start_dev(&[]).create("t").await;
    server.start_dev(&["--force-new-quorum"]).refuses("is intact").await;
    fs::write(server.data().join("__cluster_metadata-0/log.1"), "").unwrap();
    server.start_dev(&[]).refuses("`plimsoll dev` once with --force-new-quorum").await;
    server.start_dev(&["--force-new-quorum"]).create("u").await;
}

#[tokio::test]
async fn older_metadata_is_refused_by_the_controller_and_by_a_running_broker() {
    let [mut controller, mut broker] = servers(1);
    for server in [&mut controller, &mut broker] {
        server.format(&[]).unwrap();
        server.start().new_producer_id().await;
    }
    controller.kill();
    let older = tempfile::tempdir().unwrap();
    copy_directory(&controller.quorum(), older.path());
    controller.start().create("first").await;
    until("the broker knows the topic", async || broker.knows("first").await).await;
    controller.kill();
    copy_directory(older.path(), &controller.quorum());
    controller.start().refuses("is an older copy").await;

    fs::remove_file(Checkpoint::beside(&controller.quorum()).path()).unwrap();
    controller.start();
    // Grow the restored, older metadata log past the broker's fetch offset. The broker's next fetch then has a valid
    // offset and a matching leader epoch, but the broker must still detect that the log was rolled back.
    for number in 0..10 {
        controller.create(&format!("second-{number}")).await;
    }
    until("the broker reports it", async || broker.log().contains("went back or was replaced")).await;
    assert!(broker.knows("first").await && !broker.knows("second-9").await);
    broker.start();
    until("a restart adopts the new history", async || broker.knows("second-9").await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unmounted_log_directory_is_not_replaced_by_an_empty_one() {
    let [mut server] = servers(1);
    server.format(&[]).unwrap();
    server.start().create("before").await;
    server.kill();
    fs::rename(server.data(), server.data().with_extension("unmounted")).unwrap();
    fs::create_dir(server.data()).unwrap();
    server.start().refuses("Check that its disk is mounted").await;
    assert_eq!(server.data().read_dir().unwrap().count(), 0);

    server.format(&[]).unwrap();
    server.start().create("after").await;
}
