//! Uploads and downloads over a link that is slow, drops or hangs.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use storage::Origin;
use tiered::{Policy, RemoteLog, Situation, Tier};
use wire::ids::{LeaderEpoch, Offset};

use crate::machine::Machine;
use crate::remote_log::OFFLOADING;
use crate::replica::{Replica, batch, config};
use crate::s3::{PIECE_BYTES, S3, Treatment};

const MIB: usize = 1 << 20;
const BATCH_BYTES: usize = 64 << 10;
const SHORT: Duration = Duration::from_secs(3);
const NEVER: Duration = Duration::from_secs(3600);
const LEADER: Situation = Situation {
    leader_epoch: LeaderEpoch(0),
    is_leader: true,
    rank: 0,
    is_short_of_space: false,
    is_saturated: false,
};

/// A leader with one closed segment.
struct Leader {
    machine: Arc<Machine>,
    replica: Replica,
    remote: Arc<RemoteLog>,
    closed_end: Offset,
}

impl Leader {
    fn new(machine: &Arc<Machine>, tier: &Arc<Tier>, segment_bytes: usize) -> Self {
        let replica = Replica::new(machine, config(segment_bytes as u64, false));
        let mut closed_end = Offset(0);
        while replica.log.local_segments().len() < 2 {
            closed_end =
                Offset(replica.append(batch(0, 0, &[0], Some(&vec![7; BATCH_BYTES])), Origin::Client));
        }
        Self { machine: Arc::clone(machine), remote: tier.log(replica.log.clone()), replica, closed_end }
    }

    /// Runs a round of maintenance, after any backoff.
    async fn round_with(&self, policy: &Policy, situation: &Situation) -> bool {
        self.machine.elapsed_ms.fetch_add(60_000, Ordering::Relaxed);
        self.remote.maintain(policy, situation, &|_| async {}.boxed()).await
    }

    async fn round(&self) -> bool {
        self.round_with(&OFFLOADING, &LEADER).await
    }

    /// Checks that the segment is only in the store, and reads all of it.
    async fn check_offloaded(&self) {
        assert_eq!(self.replica.log.local_start_offset(), self.closed_end);
        let (mut next, mut bytes) = (Offset(0), 0);
        while next < self.closed_end {
            let records = self.remote.read(next, usize::MAX).await.unwrap();
            (next, bytes) = (records.next_offset, bytes + records.batches.len());
        }
        assert_eq!(bytes as u64, self.remote.status().size_bytes);
    }
}

fn set_rate(store: &S3, bytes_per_second: usize) {
    *store.piece_time.lock() = Duration::from_secs_f64(PIECE_BYTES as f64 / bytes_per_second as f64);
}

fn written_parts(store: &S3) -> Vec<String> {
    let mut parts = Vec::from_iter(store.written.lock().iter().filter(|key| key.ends_with(".log")).cloned());
    parts.sort();
    parts
}

/// Together, and even one by one, the segments need longer than the timeout.
#[tokio::test]
async fn partitions_that_share_a_slow_link_offload_their_segments() {
    let (machine, _entered) = Machine::enter();
    let (store, tier) = S3::start(SHORT);
    let leaders = [(); 2].map(|()| Leader::new(&machine, &tier, MIB));
    set_rate(&store, 300_000);
    let offload = async |leader: &Leader| leader.round().await || leader.round().await;
    assert_eq!(
        futures::future::join_all(leaders.iter().map(offload)).await,
        [true; 2],
        "{:?}",
        tier.failure()
    );
    set_rate(&store, usize::MAX);
    for leader in leaders {
        leader.check_offloaded().await;
    }
}

#[tokio::test]
async fn a_download_may_take_longer_than_the_timeout() {
    let (machine, _entered) = Machine::enter();
    let (store, tier) = S3::start(SHORT);
    let leader = Leader::new(&machine, &tier, 4 * BATCH_BYTES);
    assert!(leader.round().await);
    set_rate(&store, 50_000);
    leader.check_offloaded().await;
    assert_eq!(tier.failure(), None);
}

#[tokio::test]
async fn a_write_that_hangs_fails_after_the_plain_timeout() {
    let (machine, _entered) = Machine::enter();
    let (store, tier) = S3::start(SHORT);
    let leader = Leader::new(&machine, &tier, MIB);
    *store.fault.lock() = (".log", Treatment::Hang);
    assert!(!leader.round().await);
    assert!(tier.failure().unwrap().contains("timed out after 3000 ms"), "{:?}", tier.failure());

    *store.fault.lock() = Default::default();
    assert!(leader.round().await);
    assert_eq!(tier.failure(), None);
    leader.check_offloaded().await;
}

#[tokio::test]
async fn an_interrupted_upload_sends_no_stored_part_again() {
    for key in ["000002.log", "producers.snapshot", "/segments/"] {
        let (machine, _entered) = Machine::enter();
        let (store, tier) = S3::start(NEVER);
        let leader = Leader::new(&machine, &tier, 8 * MIB);
        *store.fault.lock() = (key, Treatment::Drop);
        assert!(!leader.round().await && tier.failure().is_some());
        assert!(store.keys(".log").len() >= 2, "{key}");

        *store.fault.lock() = Default::default();
        assert!(leader.round().await);
        assert_eq!(written_parts(&store), store.keys(".log"), "{key}");
        assert_eq!((store.keys("/uploads/").len(), tier.failure()), (0, None));
        leader.check_offloaded().await;
    }
}

#[tokio::test]
async fn a_part_that_was_deleted_during_the_interruption_is_sent_again() {
    let (machine, _entered) = Machine::enter();
    let (store, tier) = S3::start(NEVER);
    let leader = Leader::new(&machine, &tier, MIB);
    *store.fault.lock() = ("producers.snapshot", Treatment::Drop);
    assert!(!leader.round().await);
    store.remove(&store.keys(".log")[0]);
    *store.fault.lock() = Default::default();
    assert!(leader.round().await);
    leader.check_offloaded().await;
}

#[tokio::test]
async fn the_parts_of_an_upload_that_does_not_continue_are_deleted() {
    let next_epoch = Situation { leader_epoch: LeaderEpoch(1), ..LEADER };
    let follower = Situation { is_leader: false, rank: 1, ..LEADER };
    for (situation, rounds) in [(next_epoch, 1), (follower, 1), (LEADER, 5)] {
        let (machine, _entered) = Machine::enter();
        let (store, tier) = S3::start(NEVER);
        let leader = Leader::new(&machine, &tier, MIB);
        *store.fault.lock() = ("000001.log", Treatment::Drop);
        assert!(!leader.round().await);
        let kept = [store.keys("/data/"), store.keys("/uploads/")].concat();
        assert!(kept.len() >= 2);

        for _ in 0..rounds {
            leader.round_with(&OFFLOADING, &situation).await;
        }
        assert!(kept.iter().all(|key| store.keys(key).is_empty()), "{situation:?}");
    }
}

/// Another replica may have found the segment, and deleted its own records.
#[tokio::test]
async fn the_parts_stay_if_the_manifest_may_have_been_stored() {
    let (machine, _entered) = Machine::enter();
    let (store, tier) = S3::start(NEVER);
    let leader = Leader::new(&machine, &tier, MIB);
    *store.fault.lock() = ("/segments/", Treatment::LoseResponse);
    assert!(!leader.round().await);
    leader.round_with(&OFFLOADING, &Situation { is_leader: false, rank: 1, ..LEADER }).await;
    assert!(leader.round().await);
    assert_eq!(written_parts(&store), store.keys(".log"));
    leader.check_offloaded().await;
}
