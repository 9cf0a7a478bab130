//! Commands that list groups and transactions while a coordinator has resigned, and its successor does not know yet.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::shell::Shell;
use crate::cluster::{Cluster, until};
use crate::disk_pressure::support::{Settings, commit, write};

/// Forwards connections to `target`. Its responses wait while `is_open` is false.
async fn forward(listener: TcpListener, target: String, is_open: watch::Receiver<bool>) {
    let mut tasks = JoinSet::new();
    loop {
        let (mut requests, mut client) = listener.accept().await.unwrap().0.into_split();
        let Ok(stream) = TcpStream::connect(&target).await else { return };
        let (mut responses, mut server) = stream.into_split();
        let mut is_open = is_open.clone();
        tasks.spawn(async move { drop(tokio::io::copy(&mut requests, &mut server).await) });
        tasks.spawn(async move {
            let mut buffer = vec![0; 1 << 16];
            while let Ok(length @ 1..) = responses.read(&mut buffer).await {
                if is_open.wait_for(|is_open| *is_open).await.is_err() {
                    return;
                }
                if client.write_all(&buffer[..length]).await.is_err() {
                    return;
                }
            }
        });
    }
}

fn settings() -> Settings {
    let settings = [
        ("offsets.topic.replication.factor", 2),
        ("offsets.topic.num.partitions", 2),
        ("transaction.state.log.replication.factor", 2),
        ("transaction.state.log.min.isr", 1),
        ("transaction.state.log.num.partitions", 1),
        ("broker.session.timeout.ms", 300_000),
    ];
    settings.map(|(key, value)| (key, value.to_string())).into()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listing_without_the_new_coordinator_is_not_complete() {
    let mut cluster = Cluster::start_with(1, |_| settings()).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (is_open, receiver) = watch::channel(true);
    let link = tokio::spawn(forward(listener, cluster.controller.clone(), receiver));
    let linked = vec![
        ("controller.quorum.bootstrap.servers", address.to_string()),
        ("controller.quorum.voters", format!("1@{address}")),
    ];
    cluster.add_member(2, &cluster.id(), [settings(), linked].concat()).await;

    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 1).await;
    // Group `a` is in partition 1, and `b` in partition 0.
    commit(&cluster, "a", "t", 4).await;
    commit(&cluster, "b", "t", 1).await;
    shell.fails("plimsoll transaction abort missing --yes", "no such transactional id").await;
    let moved = "__consumer_offsets-0 __transaction_state-0";
    shell.ok(&format!("plimsoll partition move __consumer_offsets-1 {moved} --replicas 1,2 --wait")).await;
    until("broker 1 coordinates", async || {
        shell.run("plimsoll partition elect --all").await.status.success()
    })
    .await;
    shell.ok(&format!("plimsoll partition move {moved} --replicas 2,1 --wait")).await;

    is_open.send_replace(false);
    shell.ok(&format!("plimsoll partition elect {moved} --timeout 6s")).await;
    // One election has changed both partitions.
    cluster.until_partition("broker 1 has resigned", "__transaction_state", |it| it.leader_id.0 == 2).await;
    shell.fails("plimsoll topic trim t --consumed --yes --timeout 3s", "__consumer_offsets-0").await;
    shell.fails("plimsoll transaction list --timeout 3s", "__transaction_state-0").await;

    is_open.send_replace(true);
    shell.ok("plimsoll topic trim t --consumed --yes").await;
    assert_eq!(shell.start_offset("t").await, 1);
    cluster.stop().await;
    link.abort();
}
