//! One of three controllers loses its metadata or its disk stalls, and the cluster continues.

use std::fs;

use quotafs::fault::{Effect, ErrorNumber, Only, Operation, Rule};

use super::server::{Server, servers};
use crate::cluster::until;

async fn three() -> [Server; 3] {
    let mut servers = servers(3);
    for server in &mut servers {
        server.format(&[]).unwrap();
        server.start();
    }
    for (index, server) in servers.iter().enumerate() {
        server.create(&format!("on-{index}")).await;
        server.until_state("online").await;
    }
    servers
}

async fn put_leader_first(servers: &mut [Server]) {
    until("a controller is active", async || {
        servers.rotate_left(1);
        servers[0].reports("active").await
    })
    .await;
}

#[tokio::test]
async fn every_voter_in_turn_loses_its_metadata_and_nothing_is_lost() {
    let losses: [fn(&Server); 3] = [
        |server| {
            ["log.0", "log.1"]
                .iter()
                .for_each(|name| fs::write(server.quorum().join(name), "damaged").unwrap())
        },
        |server| fs::remove_dir_all(server.quorum()).unwrap(),
        |server| {
            [server.metadata(), server.data()].iter().for_each(|path| fs::remove_dir_all(path).unwrap());
            server.format(&[]).unwrap();
        },
    ];
    let mut servers = three().await;
    for (index, (server, lose)) in servers.iter_mut().zip(losses).enumerate() {
        server.kill();
        lose(server);
        server.start().until_state("online").await;
        server.create(&format!("after-{index}")).await;
        assert!(server.knows("on-0").await && server.knows("on-2").await);
    }
    let kept = fs::read_dir(servers[0].quorum())
        .unwrap()
        .filter_map(|entry| fs::read(entry.unwrap().path().join("log.0")).ok());
    assert_eq!(kept.collect::<Vec<_>>(), [b"damaged"]);
}

#[tokio::test]
async fn a_voter_starts_with_bad_sectors_in_its_log() {
    let mut servers = three().await;
    // The first page is in unused space, and the second holds entries.
    for (server, (position, is_damage)) in servers.iter_mut().zip([(1 << 20, false), (4096, true)]) {
        server.kill();
        let only = Only { bytes: Some((position, position + 1)), ..Only::default() };
        let rule = Rule::new("sector", Effect::Errno(ErrorNumber(rustix::io::Errno::IO)));
        server.metadata_disk.faults().add(rule.on([Operation::Read]).at("**/log.?").only(only)).unwrap();
        server.start();
        until("the page is reported", async || server.log().contains("quorum file is unreadable")).await;
        let is_set_aside = || {
            let mut entries = fs::read_dir(server.quorum()).unwrap().flatten();
            entries.any(|entry| entry.file_name().to_string_lossy().starts_with("damaged-"))
        };
        if is_damage {
            until("the files are set aside", async || is_set_aside()).await;
            // Writing a sector again mends it.
            server.metadata_disk.faults().clear();
        }
        server.until_state("online").await;
        assert_eq!(is_set_aside(), is_damage);
        assert!(server.knows("on-0").await && server.knows("on-2").await);
    }
}

#[tokio::test]
async fn a_stalled_leader_or_follower_is_replaced_and_returns() {
    let mut servers = three().await;
    // Stall the disk of three nodes in turn: the leader under load, a follower, and the leader of an idle cluster.
    for (round, (role, is_idle)) in [(0, false), (1, false), (0, true)].into_iter().enumerate() {
        put_leader_first(&mut servers).await;
        let stalled = &servers[role];
        stalled.metadata_disk.faults().add(Rule::new("hang", Effect::Hang)).unwrap();
        if is_idle {
            stalled.until_state("stalled").await;
        }
        for (index, server) in servers.iter().enumerate() {
            server.create(&format!("during-{round}-{index}")).await;
        }
        stalled.until_state("stalled").await;
        assert!(!stalled.reports("active").await);
        until("the stall is logged", async || stalled.log().contains("the metadata disk is stalled")).await;
        stalled.metadata_disk.faults().clear();
        stalled.until_state("online").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_rebuilds_its_missing_meta_properties() {
    let [mut server] = servers(1);
    server.format(&[]).unwrap();
    server.start().create("before").await;
    server.kill();
    let file = server.metadata().join("meta.properties");
    let original = fs::read(&file).unwrap();
    fs::remove_file(&file).unwrap();
    server.start().create("after").await;
    assert!(server.knows("before").await);
    assert_eq!(fs::read(&file).unwrap(), original);
}
