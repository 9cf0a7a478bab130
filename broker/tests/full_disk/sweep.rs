//! Takes a node through its whole life with each amount of free space from none to twice the ballast. Whatever the
//! amount, and whenever another program takes it, the directory is never offline and the node does not exit.

use std::fs;
use std::io::Write as _;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use futures::StreamExt as _;
use rustix::process::Signal;

use super::requests::*;
use super::{BOTH, MIB};
use crate::disk_pressure::support::leave_free;
use crate::librdkafka;
use crate::monitoring::process::{Process, ROOMY, cluster};
use crate::wait::until_some;

/// The space that a new node takes beside its ballast, most of it for the quorum's files.
const NEW_NODE_BYTES: u64 = 17 * MIB;

/// A thread that takes some or all of the free space at random moments, and gives it back.
struct OtherProgram(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

impl OtherProgram {
    fn start(node: &Process, bytes_max: u64) -> Self {
        let path = node.disk.path().join("other");
        let (stop, stopped) = mpsc::channel();
        let goes_on = move || {
            let pause = Duration::from_millis(rand::random_range(0..200));
            stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout)
        };
        let thread = std::thread::spawn(move || {
            while goes_on() {
                let bytes = vec![1; rand::random_range(0..=bytes_max) as usize];
                // It does not mind getting less than it wants.
                let _ = fs::File::create(&path).and_then(|mut file| file.write_all(&bytes));
                goes_on();
                let _ = fs::remove_file(&path);
            }
        });
        Self(Some((stop, thread)))
    }
}

impl Drop for OtherProgram {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            thread.join().unwrap();
        }
    }
}

struct Run {
    node: Process,
    ballast_bytes: u64,
    free_bytes: u64,
    has_other_program: bool,
}

impl Run {
    /// Leaves the run's free space, for which the other program competes until the result is dropped.
    fn squeeze(&self) -> OtherProgram {
        leave_free(&self.node.disk, self.free_bytes);
        if self.has_other_program {
            OtherProgram::start(&self.node, 2 * self.ballast_bytes)
        } else {
            OtherProgram(None)
        }
    }

    /// Starts the node, and returns whether it became ready. Otherwise it has exited.
    async fn start(&mut self) -> bool {
        self.node.start();
        let is_ready = until_some("the node is ready or has exited", async || {
            match self.node.get("/health/ready").await {
                Some((200, _)) => Some(true),
                _ => self.node.has_exited().then_some(false),
            }
        });
        is_ready.await
    }

    async fn assert_serves(&mut self, moment: &str) {
        let context = format!("{moment} with {} bytes free", self.free_bytes);
        assert!(!self.node.has_exited(), "the node exits at {context}");
        assert!(!self.node.log().contains("is offline"), "the directory is offline after {context}");
        let records = librdkafka::consume(self.node.address(), "t", 0).await;
        assert_eq!(records[0].key, "key", "{context}");
    }

    async fn restart(&mut self, moment: &str) {
        let _other = self.squeeze();
        self.start().await;
        self.assert_serves(moment).await;
    }

    async fn first_start(&mut self) {
        self.node.disk.set_quota(NEW_NODE_BYTES + self.free_bytes).unwrap();
        let is_ready = self.start().await;
        assert!(is_ready || self.free_bytes < self.ballast_bytes);
        self.node.disk.set_quota(ROOMY).unwrap();
        if !is_ready {
            assert!(self.node.log().contains("no room for the ballast"), "{}", self.free_bytes);
            assert!(self.start().await);
        }
        create(&self.node, "t", 1, &[]).await.unwrap();
        until_produced(&self.node, "t").await;
        until_committed(&self.node, "t").await;
    }

    /// Leaves the directory as Apache Kafka would, without a ballast.
    fn remove_own_files(&self) {
        for entry in self.node.data().read_dir().unwrap().map(Result::unwrap) {
            let name = entry.file_name().into_string().unwrap();
            if name.starts_with(".plimsoll_ballast") {
                fs::remove_file(entry.path()).unwrap();
            }
        }
    }

    async fn return_online(&mut self) {
        let other = self.squeeze();
        // The directory tries to return within a second of having room.
        tokio::time::sleep(Duration::from_millis(1200)).await;
        self.assert_serves("the return").await;
        self.node.disk.set_quota(ROOMY).unwrap();
        until_state(&self.node, "online").await;
        drop(other);
        until_produced(&self.node, "t").await;
    }

    async fn go(mut self) {
        self.first_start().await;
        self.node.stop(Signal::TERM).await;
        self.remove_own_files();
        self.restart("a start on Kafka's files").await;
        self.return_online().await;

        let other = self.squeeze();
        while produce(&self.node, "t", 900_000).await == 0 {}
        self.assert_serves("the saturation").await;
        drop(other);
        until_committed(&self.node, "t").await;

        for (signal, moment) in
            [(Signal::TERM, "a restart after SIGTERM"), (Signal::KILL, "a restart after SIGKILL")]
        {
            let other = self.squeeze();
            self.node.stop(signal).await;
            assert!(!self.node.log().contains("is offline"), "{moment} with {} bytes free", self.free_bytes);
            drop(other);
            self.restart(moment).await;
        }
        self.return_online().await;
        until_committed(&self.node, "t").await;
    }
}

/// Every second run has the other program.
async fn sweep(ballast_bytes: u64, steps: u64) {
    let runs = (0..=steps).map(|step| {
        let [node] = cluster([BOTH], &[("KAFKA_LOG_DIR_BALLAST_BYTES", &ballast_bytes.to_string())]);
        let free_bytes = 2 * ballast_bytes * step / steps;
        Run { node, ballast_bytes, free_bytes, has_other_program: step % 2 == 1 }.go()
    });
    futures::stream::iter(runs).buffer_unordered(3).count().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_no_amount_of_free_space_takes_a_node_down() {
    sweep(8 * MIB, 8).await;
}

/// The default ballast, in steps of a thirty-second of it. Every level of the reserve is a multiple of that.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn soak_no_amount_of_free_space_takes_a_node_down() {
    sweep(40 * MIB, 64).await;
}
