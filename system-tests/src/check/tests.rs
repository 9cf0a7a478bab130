//! Each check must find its anomaly in a synthetic history, and nothing in a valid one.

use std::time::Duration;

use super::*;
use crate::clients::workload::{Outcome, Stamp};

const fn id(sequence: u64) -> RecordId {
    RecordId { producer: 0, sequence }
}

fn sent(sequence: u64, offset: i64, transaction: Option<u32>) -> Sent {
    Sent {
        stamp: Stamp { id: id(sequence), transaction },
        partition: 0,
        outcome: Outcome::Acknowledged { offset: Some(offset) },
        sent_at: Duration::ZERO,
        done_at: Duration::from_secs(1),
    }
}

fn read(sequence: u64, offset: i64) -> Read {
    let stamp = Some(Stamp { id: id(sequence), transaction: None });
    Read { reader: 1, assignment: 0, partition: 0, offset, stamp, read_at: Duration::from_secs(2) }
}

/// Three records, written and read.
fn valid_history() -> History {
    History {
        topic: "t".into(),
        idempotent: true,
        sent: vec![sent(0, 0, None), sent(1, 1, None), sent(2, 2, None)],
        read: vec![read(0, 0), read(1, 1), read(2, 2)],
        read_to_end: true,
        ..History::default()
    }
}

#[test]
fn a_valid_history_has_no_anomalies() {
    assert_eq!(check(&valid_history()), []);
}

#[test]
fn a_lost_record_is_found() {
    let mut history = valid_history();
    history.read.remove(1);
    assert!(matches!(check(&history)[..], [Anomaly::Lost { offset: Some(1), .. }]));
    history.starts.insert(0, 2);
    assert_eq!(check(&history), [], "what retention took is not lost");
    history.starts.clear();
    history.read_to_end = false;
    assert_eq!(check(&history), [], "what was not read to its end may still hold it");
}

#[test]
fn a_record_of_unknown_outcome_may_be_there_or_not() {
    let mut history = valid_history();
    history.sent[1].outcome = Outcome::Unknown { error: "timed out".into() };
    assert_eq!(check(&history), []);
    history.read.remove(1);
    assert_eq!(check(&history), []);
}

#[test]
fn a_record_acknowledged_without_an_offset_must_be_present() {
    let mut history = valid_history();
    history.sent[1].outcome = Outcome::Acknowledged { offset: None };
    assert_eq!(check(&history), []);
    history.read.remove(1);
    assert!(matches!(check(&history)[..], [Anomaly::Lost { offset: None, .. }]));
    history.starts.insert(0, 1);
    assert_eq!(check(&history).len(), 1, "it lies behind the record at offset 0");
    history.starts.insert(0, 2);
    assert_eq!(check(&history), [], "retention may have taken it");
}

#[test]
fn a_misplaced_record_is_found() {
    let mut history = valid_history();
    history.sent[2].outcome = Outcome::Acknowledged { offset: Some(7) };
    assert!(matches!(check(&history)[..], [Anomaly::Misplaced { acknowledged: (0, 7), found: (0, 2), .. }]));
}

#[test]
fn a_damaged_record_is_found() {
    let mut history = valid_history();
    history.sent.pop();
    history.read[2].stamp = None;
    assert!(matches!(check(&history)[..], [Anomaly::Damaged { offset: 2, .. }]));
}

#[test]
fn a_record_that_was_never_sent_is_found() {
    let mut history = valid_history();
    history.read.push(read(9, 3));
    assert!(matches!(check(&history)[..], [Anomaly::NeverSent { offset: 3, .. }]));
}

#[test]
fn an_aborted_record_is_an_anomaly_only_when_read() {
    let mut history = valid_history();
    history.sent[2] = sent(2, 2, Some(5));
    history.read[2].stamp = Some(history.sent[2].stamp);
    history.transactions.insert((0, 5), Fate::Aborted);
    assert!(matches!(check(&history)[..], [Anomaly::Aborted { offset: 2, .. }]));
    history.read.pop();
    assert_eq!(check(&history), []);
    history.transactions.insert((0, 5), Fate::Committed);
    assert!(
        matches!(check(&history)[..], [Anomaly::Lost { offset: Some(2), .. }]),
        "a committed one is missed"
    );
}

#[test]
fn readers_that_disagree_are_found() {
    let mut history = valid_history();
    history.sent.push(sent(3, 3, None));
    history.read.extend([read(3, 3), Read { reader: 2, ..read(1, 2) }]);
    let anomalies = check(&history);
    assert!(
        anomalies.iter().any(|found| matches!(found, Anomaly::Disagreement { offset: 2, .. })),
        "{anomalies:?}"
    );
}

#[test]
fn a_duplicate_is_found_only_where_producers_are_idempotent() {
    let mut history = valid_history();
    history.read.push(read(2, 3));
    assert!(matches!(check(&history)[..], [Anomaly::Duplicated { .. }]));
    history.idempotent = false;
    assert_eq!(check(&history), []);
}

#[test]
fn records_out_of_order_are_found() {
    let mut history = valid_history();
    history.sent = vec![sent(1, 0, None), sent(0, 1, None)];
    history.read = vec![read(1, 0), read(0, 1)];
    assert!(matches!(check(&history)[..], [Anomaly::Reordered { sequences: [1, 0], .. }]));
}

#[test]
fn a_reader_that_goes_back_is_found_unless_it_was_assigned_anew() {
    let mut history = valid_history();
    history.read.push(read(1, 1));
    assert!(matches!(check(&history)[..], [Anomaly::WentBack { offsets: [2, 1], .. }]));
    history.read[3].assignment = 1;
    assert_eq!(check(&history), []);
}

#[test]
fn compaction_may_remove_only_superseded_records() {
    let mut history = valid_history();
    history.sent = vec![sent(0, 0, None), sent(1, 1, None), sent(100, 2, None)];
    history.read = vec![read(100, 2)];
    assert!(matches!(check(&history)[..], [Anomaly::Lost { .. }, Anomaly::Lost { .. }]));
    history.compacted = true;
    assert!(matches!(&check(&history)[..], [Anomaly::Lost { record, .. }] if *record == id(1)));
}

#[test]
fn a_record_that_was_read_in_an_open_transaction_is_found() {
    let mut history = valid_history();
    for (at, sent) in history.sent.iter_mut().enumerate() {
        sent.stamp.transaction = Some(5);
        history.read[at].stamp = Some(sent.stamp);
    }
    history.transactions.insert((0, 5), Fate::Committed);
    assert_eq!(check(&history), []);
    history.sent[2].sent_at = Duration::from_secs(3);
    history.read[2].read_at = Duration::from_secs(4);
    let found = check(&history);
    assert!(matches!(
        found[..],
        [Anomaly::Intermediate { offset: 0, .. }, Anomaly::Intermediate { offset: 1, .. }]
    ));
}

#[test]
fn a_partly_visible_transaction_with_unknown_outcome_is_found() {
    let mut history = valid_history();
    for at in [1, 2] {
        history.sent[at].stamp.transaction = Some(5);
        history.read[at].stamp = Some(history.sent[at].stamp);
    }
    history.transactions.insert((0, 5), Fate::Unknown);
    assert_eq!(check(&history), []);
    history.read.pop();
    assert!(matches!(check(&history)[..], [Anomaly::Torn { transaction: 5, .. }]));
    history.read.pop();
    assert_eq!(check(&history), [], "it was aborted, as it seems");
}

#[test]
fn a_skipped_record_is_found() {
    let mut history = valid_history();
    history.read.extend([Read { reader: 2, ..read(0, 0) }, Read { reader: 2, ..read(2, 2) }]);
    assert!(matches!(check(&history)[..], [Anomaly::Skipped { reader: 2, offset: 1, .. }]));
    history.read[4].assignment = 1;
    assert_eq!(check(&history), []);
}

/// Rules that allow no record to be removed, with reader 1 doing the final full read.
fn strict() -> Rules {
    Rules { final_reader: Some(1), ..Rules::default() }
}

fn is_lost(findings: &[Finding], offset: i64) -> bool {
    matches!(findings, [Finding::Anomaly(Anomaly::Lost { offset: found, .. })] if *found == Some(offset))
}

#[test]
fn a_start_offset_excuses_nothing_by_itself() {
    let mut history = valid_history();
    history.read.remove(0);
    history.starts.insert(0, 1);
    assert!(is_lost(&findings(&history, &strict()), 0));

    let deleted = Rules { removals: Removals::below([(0, 1)].into()), ..strict() };
    assert_eq!(findings(&history, &deleted), []);
    history.starts.clear();
    assert!(is_lost(&findings(&history, &deleted), 0), "deletion leaves no gap after the start");
}

#[test]
fn a_record_that_only_an_earlier_reader_got_is_lost() {
    let mut history = valid_history();
    history.read[2].reader = 0;
    assert!(is_lost(&findings(&history, &strict()), 2));
}

#[test]
fn a_declared_loss_excuses_only_earlier_records() {
    let mut history = valid_history();
    let later = Sent { sent_at: Duration::from_secs(9), ..sent(3, 1, None) };
    history.sent.push(later);
    history.read = vec![Read { reader: 0, ..read(1, 1) }, read(0, 0), read(3, 1)];
    let mut rules = strict();
    rules.removals.lost_until = Some(Duration::from_secs(5));
    assert_eq!(findings(&history, &rules), []);
    history.read.pop();
    assert!(is_lost(&findings(&history, &rules), 1));
}

#[test]
fn a_deleted_key_may_vanish_with_its_expired_tombstone_but_never_returns() {
    // Record 20 is the tombstone of record 0's key.
    let mut history = History { compacted: true, ..valid_history() };
    history.sent = vec![sent(0, 0, None), sent(20, 1, None)];
    let fresh = Rules { keys: Keys::WithTombstones { partitions: 1 }, ..strict() };
    let expired = Rules { removals: Removals::internal([].into_iter()), ..fresh.clone() };

    history.read = vec![read(20, 1)];
    assert_eq!(findings(&history, &fresh), []);
    history.read.clear();
    assert_eq!(findings(&history, &fresh).len(), 2);
    assert_eq!(findings(&history, &expired), []);
    history.read = vec![read(0, 0)];
    assert!(matches!(
        findings(&history, &expired)[..],
        [Finding::KeyReturned { offset: 0, deleted_at: 1, .. }]
    ));
}

#[test]
fn groups_must_receive_only_records_that_cannot_be_removed() {
    let rules = Rules { removals: Removals::below([(0, 2)].into()), ..strict() };
    assert_eq!(deliverable(&valid_history(), &rules), [(id(2), (0, 2))]);
}

#[test]
fn a_log_start_moves_only_for_a_reason() {
    let history = History {
        topic: "t".into(),
        idempotent: true,
        sent: Vec::new(),
        transactions: BTreeMap::new(),
        read: Vec::new(),
        starts: [(0, 0), (1, 5)].into(),
        read_to_end: true,
        compacted: false,
    };
    assert_eq!(moved_starts(&history, &Rules::default()), [Finding::StartMoved { partition: 1, start: 5 }]);
    let rules = Rules { removals: Removals::below([(1, 5)].into()), ..Rules::default() };
    assert_eq!(moved_starts(&history, &rules), []);
}
