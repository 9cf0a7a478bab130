//! Elections after the ISR has become empty.

use std::time::Duration;

use kafka_protocol::ResponseError;
use metadata::controller::{self, LogEnd, LogState};
use wire::ids::{BrokerId, DirectoryId};

use super::cluster::{Cluster, MIN_ISR, TOPIC, directory, ends_at, ids};

#[test]
fn an_eligible_replica_is_awaited_after_the_last_leader_crashed() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.stop(&[3, 2, 1]);
    assert_eq!(ids(&cluster.partition().eligible), [1, 2]);
    assert_eq!(ids(&cluster.partition().last_eligible), [1]);
    cluster.start_unclean(1);
    cluster.report(1, ends_at(0, 5));
    assert_eq!(cluster.leader(), None);
    cluster.start_clean(2);
    assert_eq!((cluster.leader(), cluster.partition().recovering), (Some(2), false));
}

#[test]
fn the_longest_log_leads_after_every_eligible_replica_crashed() {
    for (second, leader) in [(ends_at(1, 6), 2), (ends_at(1, 5), 1), (ends_at(0, 9), 1)] {
        let mut cluster = Cluster::new(&[1, 2, 3]);
        cluster.stop(&[3, 2, 1]);
        cluster.start_unclean(2);
        cluster.start_unclean(1);
        cluster.report(1, ends_at(1, 5));
        assert_eq!(cluster.leader(), None);
        cluster.report(2, second);
        assert_eq!((cluster.leader(), cluster.partition().recovering), (Some(leader), true));
    }
}

#[test]
fn a_replica_that_was_out_of_sync_leads_only_if_it_has_what_the_eligible_ones_have() {
    let diverged = [&[0, 1][..], &[0, 1, 1, 1]].map(|log| (log, 1));
    let longer = [&[0, 0, 0, 0][..], &[0, 0, 0, 1]].map(|log| (log, 3));
    for (log, leader) in diverged.into_iter().chain(longer) {
        let mut cluster = Cluster::new(&[1, 2, 3]);
        cluster.stop(&[3, 2, 1]);
        [3, 2, 1].into_iter().for_each(|id| cluster.start_unclean(id));
        cluster.report_log(3, 0, log);
        cluster.report_log(2, 0, &[0, 0]);
        cluster.report_log(1, 0, &[0, 0, 0]);
        assert_eq!(cluster.leader(), Some(leader), "{log:?}");
    }
}

/// A new controller, with `min.insync.replicas=1`.
fn failed_over_cluster() -> Cluster {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.configure(TOPIC, MIN_ISR, Some("1")).unwrap();
    cluster.fail_over();
    cluster
}

/// The same after its sessions have expired. Only broker 3 is still eligible.
fn expired_cluster() -> Cluster {
    let mut cluster = failed_over_cluster();
    cluster.expire();
    assert_eq!(ids(&cluster.partition().eligible), [3]);
    cluster
}

fn expired_cluster_with_two_in_sync() -> Cluster {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.configure(TOPIC, MIN_ISR, Some("1")).unwrap();
    cluster.set_isr(&[1, 2]).unwrap();
    cluster.fail_over();
    cluster.expire();
    cluster
}

fn start_with_log(cluster: &mut Cluster, id: i32, log: &[i32]) {
    cluster.start_unclean(id);
    cluster.report_log(id, 0, log);
}

#[test]
fn an_old_snapshot_of_the_eligible_replica_does_not_replace_the_rest_of_its_isr() {
    for snapshot in [&[0][..], &[0, 0], &[0, 0, 0, 0]] {
        for order in [[1, 2, 3], [3, 2, 1], [2, 3, 1]] {
            let mut cluster = expired_cluster();
            for id in order {
                assert_eq!(cluster.leader(), None);
                start_with_log(&mut cluster, id, [&[0, 1, 1][..], &[0, 1], snapshot][id as usize - 1]);
            }
            assert_eq!(cluster.leader(), Some(1), "{snapshot:?} in the order {order:?}");
        }
    }
}

#[test]
fn a_member_of_an_inherited_isr_does_not_count_if_it_lacks_a_committed_record() {
    for (high_watermark, leader) in [(1, 1), (2, 3)] {
        let mut cluster = expired_cluster();
        start_with_log(&mut cluster, 1, &[0, 1]);
        start_with_log(&mut cluster, 2, &[0]);
        cluster.start_unclean(3);
        cluster.report_committed(3, 0, &[0, 0, 0], high_watermark);
        assert_eq!(cluster.leader(), Some(leader));
    }
}

#[test]
fn a_member_of_an_inherited_isr_overrules_several_eligible_replicas_only_if_it_could_have_committed() {
    for (replicas, leader) in [(&[1, 3, 4][..], 4), (&[1, 2, 3, 4], 1)] {
        let mut cluster = Cluster::new(replicas);
        cluster.fail_over();
        cluster.expire();
        for &id in replicas {
            start_with_log(&mut cluster, id, if id < 3 { &[0, 1] } else { &[0, 0, 0] });
        }
        assert_eq!(cluster.leader(), Some(leader));
    }
}

#[test]
fn the_high_watermark_of_any_member_of_an_inherited_isr_overrules_a_stale_one() {
    for (stale, witness) in [(1, 2), (1, 3), (3, 1), (3, 2)] {
        let mut cluster = Cluster::new(&[1, 2, 3]);
        cluster.fail_over();
        cluster.expire();
        for id in [3, 2, 1] {
            cluster.start_unclean(id);
            let log = if id == stale { &[0, 1][..] } else { &[0, 0, 0] };
            cluster.report_committed(id, 0, log, if id == witness { 3 } else { 1 });
        }
        assert_ne!(cluster.leader().unwrap(), stale);
    }
}

#[test]
fn the_high_watermark_of_another_replica_chooses_between_diverged_members_and_overrules_none() {
    for (second, start, leader) in [(&[1][..], 0, 2), (&[0], 0, 1), (&[0, 0], 1, 1)] {
        let mut cluster = expired_cluster_with_two_in_sync();
        start_with_log(&mut cluster, 1, &[2]);
        cluster.start_unclean(2);
        cluster.report_log(2, start, second);
        assert_eq!(cluster.leader(), None);
        cluster.start_unclean(3);
        cluster.report_committed(3, 0, &[1], 1);
        assert_eq!(cluster.leader(), Some(leader));
    }
}

#[test]
fn a_replica_outside_an_inherited_isr_is_awaited_unless_the_leader_has_a_record_of_its_epoch() {
    for (has_written, seconds, leader) in [(true, 0, Some(1)), (false, 24, None), (false, 25, Some(1))] {
        let mut cluster = Cluster::new(&[1, 2, 3]);
        cluster.stop(&[1]);
        cluster.start_clean(1);
        cluster.set_isr(&[1, 2]).unwrap();
        cluster.elect(0).unwrap();
        let log = [0, if has_written { cluster.partition().leader_epoch.0 } else { 0 }];
        cluster.stop(&[3]);
        cluster.fail_over();
        cluster.expire();
        start_with_log(&mut cluster, 2, &[0]);
        start_with_log(&mut cluster, 1, &log);
        cluster.now += Duration::from_secs(seconds);
        cluster.unfence(1);
        cluster.report_log(1, 0, &log);
        assert_eq!(cluster.leader(), leader);
    }
}

/// The other logs may be those of a member after an unclean election: with other commits, a later record, or none left.
#[test]
fn after_a_second_controller_change_a_high_watermark_overrules_only_uncommitted_records_of_earlier_epochs() {
    for (eligible, start, high_watermark, leader) in
        [(&[0, 0, 0][..], 0, 1, 1), (&[0, 0, 0], 0, 2, 3), (&[0, 2], 0, 1, 3), (&[-1, -1, -1], 3, 0, 3)]
    {
        let mut cluster = expired_cluster();
        cluster.fail_over();
        cluster.start_unclean(3);
        cluster.report_committed(3, start, eligible, high_watermark);
        start_with_log(&mut cluster, 2, &[0]);
        assert_eq!(cluster.leader(), None);
        cluster.start_unclean(1);
        cluster.report_committed(1, 0, &[0, 1], 2);
        assert_eq!(cluster.leader(), Some(leader), "{eligible:?}");
    }
}

#[test]
fn a_high_watermark_does_not_overrule_a_later_epoch_when_the_members_are_empty() {
    let mut cluster = expired_cluster();
    cluster.fail_over();
    start_with_log(&mut cluster, 3, &[]);
    start_with_log(&mut cluster, 2, &[0, 2]);
    cluster.start_unclean(1);
    cluster.report_committed(1, 0, &[0, 1], 2);
    assert_eq!(cluster.leader(), Some(2));
}

/// A restore has abandoned the later epoch, and the members have not checkpointed their first commit since.
#[test]
fn no_high_watermark_overrules_an_inherited_leader_with_a_record_of_its_epoch() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.set_isr(&[1, 2]).unwrap();
    cluster.fail_over();
    cluster.expire();
    cluster.start_unclean(3);
    cluster.report_committed(3, 0, &[1], 1);
    for id in [1, 2] {
        start_with_log(&mut cluster, id, &[0, 0]);
    }
    assert_ne!(cluster.leader().unwrap(), 3);
}

#[test]
fn no_high_watermark_overrules_the_members_once_a_leader_was_heard_from() {
    let mut cluster = failed_over_cluster();
    cluster.unfence(3);
    cluster.stop(&[1, 2, 3]);
    cluster.start_unclean(1);
    cluster.report_committed(1, 0, &[0, 1], 2);
    start_with_log(&mut cluster, 3, &[0, 0, 0]);
    assert_eq!(cluster.leader(), Some(3));
}

#[test]
fn a_broker_that_is_known_to_be_dead_is_not_the_one_that_stays_eligible() {
    let mut cluster = failed_over_cluster();
    cluster.stop(&[1, 2, 3]);
    // The other two are starting by now.
    cluster.now += Duration::from_secs(4);
    cluster.stop(&[3]);
    cluster.expire();
    assert_eq!(ids(&cluster.partition().eligible), [2]);
}

#[test]
fn a_broker_that_may_only_be_cut_off_stays_eligible_after_the_others_crashed() {
    let mut cluster = failed_over_cluster();
    cluster.stop(&[2, 3]);
    cluster.expire();
    start_with_log(&mut cluster, 2, &[0]);
    start_with_log(&mut cluster, 3, &[0]);
    cluster.now += Duration::from_secs(600);
    for id in [2, 3] {
        cluster.unfence(id);
        cluster.report_log(id, 0, &[0]);
    }
    assert_eq!(cluster.leader(), None);
    cluster.unfence(1);
    assert_eq!(cluster.leader(), Some(1));
}

#[test]
fn a_new_controller_fences_a_dead_broker_early_only_if_another_has_survived() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.fail_over();
    cluster.start_unclean(4);
    cluster.start_unclean(5);
    cluster.stop(&[1]);
    assert_eq!(ids(&cluster.partition().isr), [1, 2, 3]);
    cluster.unfence(3);
    cluster.stop(&[1]);
    assert_eq!((cluster.leader(), ids(&cluster.partition().isr)), (Some(2), vec![2, 3]));
}

#[test]
fn an_inherited_isr_is_awaited_beside_several_eligible_replicas_and_while_its_log_is_unreadable() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.fail_over();
    cluster.expire();
    start_with_log(&mut cluster, 3, &[0, 0]);
    start_with_log(&mut cluster, 2, &[0]);
    cluster.start_unclean(1);
    cluster.report(1, LogState::Unreadable);
    cluster.report_log(1, 0, &[0, 1]);
    assert_eq!(cluster.leader(), Some(1));
}

#[test]
fn an_inherited_isr_does_not_count_once_its_leader_is_heard_from() {
    for is_heartbeat in [false, true] {
        let mut cluster = failed_over_cluster();
        cluster.unfence(4);
        cluster.stop(&[3]);
        if is_heartbeat {
            cluster.unfence(1);
        } else {
            cluster.set_isr(&[1]).unwrap();
        }
        cluster.stop(&[2, 1]);
        start_with_log(&mut cluster, 3, &[0, 1]);
        start_with_log(&mut cluster, 1, &[0, 0]);
        assert_eq!(cluster.leader(), Some(1));
    }
}

#[test]
fn an_eligible_replica_does_not_count_if_it_diverges_below_a_high_watermark() {
    // The second log is a compacted copy, which lacks epoch 1.
    for (log, leader) in [([0, 2, 2], 2), ([0, 0, 2], 3), ([0, 1, 2], 3)] {
        let mut cluster = Cluster::new(&[1, 2, 3]);
        cluster.stop(&[1, 2, 3]);
        start_with_log(&mut cluster, 3, &log);
        cluster.start_unclean(2);
        cluster.report_committed(2, 0, &[0, 1], 2);
        assert_eq!(cluster.leader(), Some(leader));
    }
}

#[test]
fn an_inherited_isr_is_awaited_for_25_seconds_after_it_could_have_registered() {
    for (start_seconds, election_seconds) in [(1, 34), (9, 34), (600, 625)] {
        let mut cluster = failed_over_cluster();
        cluster.unfence(4);
        cluster.stop(&[1, 2, 3]);
        cluster.now = Duration::from_secs(start_seconds);
        cluster.start_unclean(3);
        for (seconds, leader) in [(election_seconds - 1, None), (election_seconds, Some(3))] {
            cluster.now = Duration::from_secs(seconds);
            cluster.unfence(3);
            cluster.report_log(3, 0, &[0]);
            assert_eq!(cluster.leader(), leader);
        }
    }
}

#[test]
fn an_inherited_isr_delays_no_clean_or_forced_election() {
    let mut cluster = expired_cluster();
    cluster.start_clean(3);
    assert_eq!(cluster.leader(), Some(3));

    let mut cluster = expired_cluster();
    start_with_log(&mut cluster, 3, &[0]);
    cluster.elect(1).unwrap();
    assert_eq!(cluster.leader(), Some(3));
}

#[test]
fn an_inherited_isr_does_not_count_once_there_was_a_leader() {
    let mut cluster = expired_cluster();
    cluster.start_clean(3);
    cluster.stop(&[3]);
    start_with_log(&mut cluster, 1, &[0, 1]);
    start_with_log(&mut cluster, 3, &[0, 0]);
    assert_eq!(cluster.leader(), Some(3));
}

#[test]
fn a_member_of_an_inherited_isr_does_not_count_once_it_has_lost_its_log() {
    let mut cluster = expired_cluster();
    cluster.register(1, false, &[directory(1)]).unwrap();
    cluster.report(1, LogState::Missing);
    cluster.unfence(1);
    // It has adopted a stray.
    cluster.report_log(1, 0, &[0, 1]);
    start_with_log(&mut cluster, 2, &[0, 0]);
    start_with_log(&mut cluster, 3, &[0, 0]);
    assert_eq!(cluster.leader(), Some(3));
}

#[test]
fn every_replica_is_awaited_after_the_last_complete_one_lost_its_log() {
    for is_forced in [false, true] {
        let mut cluster = Cluster::new(&[1, 2, 3]);
        cluster.configure(TOPIC, MIN_ISR, Some("1")).unwrap();
        cluster.stop(&[3, 2, 1]);
        cluster.register(1, true, &[directory(1)]).unwrap();
        cluster.report(1, LogState::Missing);
        cluster.unfence(1);
        cluster.report(1, LogState::Open(LogEnd::EMPTY));
        cluster.start_clean(3);
        cluster.report(3, ends_at(0, 4));
        assert_eq!(cluster.elect(0), Err(ResponseError::PreferredLeaderNotAvailable));
        assert_eq!(cluster.elect(7), Err(ResponseError::InvalidRequest));
        assert_eq!(cluster.leader(), None);
        if is_forced {
            cluster.elect(1).unwrap();
        } else {
            cluster.start_clean(2);
            cluster.report(2, ends_at(0, 5));
        }
        assert_eq!(cluster.leader(), Some(if is_forced { 3 } else { 2 }));
    }
}

#[test]
fn without_reports_the_last_known_leader_leads_unless_its_disk_was_replaced() {
    for (disk, leader) in [(directory(1), 1), (directory(11), 2)] {
        let mut cluster = Cluster::new(&[1, 2]);
        cluster.has_kafka_brokers = true;
        cluster.stop(&[2, 1]);
        cluster.register(1, false, &[disk]).unwrap();
        cluster.unfence(1);
        cluster.assign(1, disk);
        cluster.start_unclean(2);
        assert_eq!(cluster.leader(), Some(leader));
    }
}

#[test]
fn a_replica_that_was_reported_lost_leads_again_when_it_is_back() {
    for replicas in [&[1][..], &[1, 2]] {
        let mut cluster = Cluster::new(replicas);
        cluster.stop(&[2]);
        cluster.assign(1, DirectoryId::LOST);
        assert_eq!(cluster.leader(), None);
        cluster.assign(1, directory(1));
        assert_eq!((cluster.leader(), cluster.partition().recovering), (Some(1), false));
    }
}

#[test]
fn only_an_equally_long_log_replaces_a_damaged_last_leader() {
    for (offset, leader) in [(4, None), (5, Some(2))] {
        let mut cluster = Cluster::new(&[1, 2]);
        cluster.configure(TOPIC, MIN_ISR, Some("1")).unwrap();
        cluster.set_isr(&[1]).unwrap();
        cluster.assign(1, DirectoryId::LOST);
        cluster.report(1, ends_at(0, 5));
        cluster.report(2, ends_at(0, offset));
        assert_eq!(cluster.leader(), leader);
    }
}

#[test]
fn malformed_requests_are_refused() {
    let mut cluster = Cluster::new(&[1, 2]);
    assert_eq!(cluster.set_isr(&[1, 1]), Err(ResponseError::InvalidRequest));
    let recovering = cluster.proposal(&[1]).with_leader_recovery_state(1);
    assert_eq!(cluster.propose(recovering), Err(ResponseError::InvalidRequest));
    for directories in [&[DirectoryId::LOST][..], &[directory(5), directory(5)]] {
        assert_eq!(cluster.register(5, false, directories), Err(ResponseError::InvalidRegistration));
    }
    let mut report = cluster.report_request(1, LogState::Missing);
    report.unknown_tagged_fields.values_mut().for_each(|field| field.truncate(9));
    let refusal = cluster.decide(|draft| controller::assign_replicas(draft, report)).unwrap_err();
    assert_eq!(refusal.error, ResponseError::InvalidRequest);
}

#[test]
fn a_broker_that_was_wrongly_taken_for_dead_leads_again_after_its_next_heartbeat() {
    let mut cluster = Cluster::new(&[1]);
    let epoch = cluster.epoch(1);
    cluster.decide(|draft| draft.fence_dead(BrokerId(1), epoch));
    assert_eq!(cluster.leader(), None);
    cluster.unfence(1);
    assert_eq!((cluster.leader(), cluster.epoch(1)), (Some(1), epoch));
}
