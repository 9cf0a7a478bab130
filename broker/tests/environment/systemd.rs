//! Tests of what a node tells systemd.

use std::time::Duration;

use rustix::process::Signal;
use tokio::net::{TcpListener, UnixDatagram};

use super::BOTH;
use crate::monitoring::process::{Process, cluster, started};

const READY: &str = "READY=1";

struct Systemd(UnixDatagram);

impl Systemd {
    fn of(node: &mut Process) -> Self {
        let path = node.home.path().join("notify");
        node.set(&[("NOTIFY_SOCKET", path.to_str().unwrap())]);
        Self(UnixDatagram::bind(path).unwrap())
    }

    /// Waits for a message that begins with `wanted`, and returns those before it.
    async fn until_told(&self, wanted: &str) -> Vec<String> {
        let mut earlier = Vec::new();
        let received = async {
            loop {
                let mut message = Vec::with_capacity(1024);
                self.0.recv_buf(&mut message).await.unwrap();
                let message = String::from_utf8(message).unwrap();
                if message.starts_with(wanted) {
                    return;
                }
                earlier.push(message.trim_end().to_owned());
            }
        };
        let outcome = tokio::time::timeout(Duration::from_secs(60), received).await;
        assert!(outcome.is_ok(), "no {wanted} after {earlier:?}");
        earlier
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_node_of_a_cluster_starts_and_keeps_saying_what_it_waits_for() {
    let start = async |roles| {
        let [mut first, mut second] = cluster([roles, "controller"], &[]);
        let systemd = Systemd::of(&mut first);
        first.start();
        let earlier = systemd.until_told(READY).await;
        assert!(
            earlier.last().unwrap().starts_with("STATUS=waiting for the controller quorum"),
            "{earlier:?}"
        );
        assert_eq!(first.get("/health/ready").await.unwrap().0, 503);

        second.start();
        systemd.until_told("STATUS=running\n").await;
        second.stop(Signal::KILL).await;
        let without_quorum = if roles == BOTH { "STATUS=running, but" } else { "STATUS=waiting for" };
        systemd.until_told(without_quorum).await;
        first.signal(Signal::TERM);
        systemd.until_told("STOPPING=1").await;
    };
    tokio::join!(start(BOTH), start("controller"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_in_a_working_cluster_is_complete_only_once_the_broker_serves() {
    let [_controller, mut broker] = started(["controller", "broker"], &[]).await;
    broker.stop(Signal::TERM).await;
    let systemd = Systemd::of(&mut broker);
    broker.start();
    assert_eq!(systemd.until_told(READY).await.last().unwrap(), "STATUS=running");
    assert_eq!(broker.get("/health/ready").await.unwrap().0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_that_fails_on_the_brokers_port_never_counts_as_complete() {
    let [mut node, _absent] = cluster([BOTH, "controller"], &[]);
    let _taken = TcpListener::bind(node.address()).await.unwrap();
    let systemd = Systemd::of(&mut node);
    assert!(node.refusal(&["container"]).await.contains("in use"));
    UnixDatagram::unbound().unwrap().send_to(b"EXITED", node.home.path().join("notify")).await.unwrap();
    assert!(!systemd.until_told("EXITED").await.iter().any(|message| message == READY));
}
