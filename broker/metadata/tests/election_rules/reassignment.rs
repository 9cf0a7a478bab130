//! Reassignments that complete, are retargeted and are cancelled.

use kafka_protocol::ResponseError;

use super::cluster::{Cluster, TOPIC, ids};

/// A cluster whose partition is being reassigned from broker 1 to brokers 2 and 3. Broker 2 has caught up, and 3
/// has not.
fn half_moved() -> Cluster {
    let mut cluster = Cluster::new(&[1]);
    cluster.reassign(Some(&[2, 3]), true).unwrap();
    cluster.set_isr(&[1, 2]).unwrap();
    cluster.stop(&[1]);
    cluster.start_unclean(1);
    cluster
}

#[test]
fn a_new_target_removes_no_replica_before_it_is_in_sync() {
    let mut cluster = half_moved();
    assert_eq!(cluster.reassign(Some(&[1]), false), Err(ResponseError::InvalidReplicationFactor));
    cluster.reassign(Some(&[1, 3]), false).unwrap();
    cluster.set_isr(&[2, 1]).unwrap();
    assert_eq!(ids(&cluster.partition().replicas), [1, 3, 2]);
    assert_eq!(cluster.set_isr(&[2, 1, 3]), Err(ResponseError::NewLeaderElected));
    assert_eq!(ids(&cluster.partition().replicas), [1, 3]);
}

#[test]
fn cancelling_away_the_last_in_sync_replica_is_an_unclean_election() {
    let mut cluster = half_moved();
    assert_eq!(cluster.reassign(None, true), Err(ResponseError::InvalidReplicaAssignment));
    cluster.configure(TOPIC, "unclean.leader.election.enable", Some("TRUE")).unwrap();
    cluster.reassign(None, true).unwrap();
    assert_eq!((ids(&cluster.partition().replicas), cluster.leader()), (vec![1], Some(1)));
}

#[test]
fn a_lagging_target_replica_delays_only_a_lower_replication_factor() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.set_isr(&[1, 3]).unwrap();
    cluster.reassign(Some(&[1, 2, 4]), true).unwrap();
    cluster.set_isr(&[1, 3, 4]).unwrap();
    assert!(!cluster.partition().is_reassigning());
    cluster.reassign(Some(&[1, 2]), true).unwrap();
    assert_eq!(ids(&cluster.partition().replicas), [1, 2, 4]);
    cluster.set_isr(&[1, 2, 4]).unwrap();
    assert_eq!(ids(&cluster.partition().replicas), [1, 2]);
}
