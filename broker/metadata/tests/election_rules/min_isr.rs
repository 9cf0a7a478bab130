//! `min.insync.replicas` and the ELR.

use kafka_protocol::ResponseError;
use metadata::controller;
use metadata::image::ConfigResource;
use wire::records::metadata::{ClearElrRecord, ConfigRecord};

use super::cluster::{ALL_BROKERS, Cluster, MIN_ISR, TOPIC, ends_at, ids};

#[test]
fn all_brokers_share_one_value() {
    let mut cluster = Cluster::new(&[1, 2]);
    assert_eq!(cluster.image.config(&ConfigResource::Broker(None), MIN_ISR), Some("2"));
    assert_eq!(cluster.configure((4, "1"), MIN_ISR, Some("1")), Err(ResponseError::InvalidConfig));
    assert_eq!(cluster.configure(ALL_BROKERS, MIN_ISR, None), Err(ResponseError::InvalidConfig));
}

#[test]
fn a_change_clears_the_elr_only_under_a_leader() {
    for (stopped, eligible) in [(&[2][..], &[][..]), (&[2, 1], &[1, 2])] {
        let mut cluster = Cluster::new(&[1, 2]);
        cluster.stop(stopped);
        cluster.configure(ALL_BROKERS, MIN_ISR, Some("1")).unwrap();
        assert_eq!(ids(&cluster.partition().eligible), eligible);
    }
}

#[test]
fn a_leader_cannot_shrink_the_isr_before_it_knows_the_new_value() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    let in_flight = cluster.proposal(&[1, 2]);
    cluster.configure(TOPIC, MIN_ISR, Some("3")).unwrap();
    assert_eq!(cluster.propose(in_flight), Err(ResponseError::InvalidUpdateVersion));
}

/// Checks that a leaderless partition elects the longest log after an upgrade from Plimsoll's first release. That
/// release wrote no cluster-wide `min.insync.replicas`, and cleared the ELR of leaderless partitions.
#[test]
fn partitions_left_by_the_first_release_get_the_longest_log_as_leader() {
    for was_cleared in [false, true] {
        let mut cluster = Cluster::new(&[1, 2]);
        cluster.stop(&[2, 1]);
        let removal =
            ConfigRecord { resource_type: 4, resource_name: "".into(), name: MIN_ISR.into(), value: None };
        cluster.image.apply(removal.into());
        if was_cleared {
            cluster.image.apply(ClearElrRecord::default().into());
        }
        cluster.decide(controller::bootstrap);
        assert_eq!(cluster.image.config(&ConfigResource::Broker(None), MIN_ISR), None);
        for (id, offset) in [(2, 10), (1, 100)] {
            cluster.start_clean(id);
            cluster.report(id, ends_at(0, offset));
        }
        assert_eq!(cluster.leader(), Some(1));
    }
}
