use std::time::Duration;

use super::*;
use crate::check::Removals;

fn expectation(delivery: Delivery) -> Expectation {
    Expectation {
        input: "in".into(),
        output: "out".into(),
        group: None,
        delivery,
        input_id: Selector::Value,
        output_id: Selector::Value,
        ordered: true,
        allow_unmatched: false,
    }
}

/// Builds one record per word of `text`, keyed by the word's first letter. `|` separates partitions.
fn records(text: &str) -> impl Iterator<Item = Record> {
    (0..).zip(text.split('|')).flat_map(|(partition, words)| {
        (0..).zip(words.split_whitespace()).map(move |(offset, word)| Record {
            partition,
            offset,
            key: Some(word[..1].into()),
            value: Some(word.into()),
            ..Record::default()
        })
    })
}

fn ledger(expectation: Expectation, input: &str, output: &str) -> Ledger {
    let mut ledger = Ledger::new(expectation);
    records(input).for_each(|record| ledger.add_input(&record));
    records(output).for_each(|record| ledger.add_output(&record, Duration::ZERO));
    ledger
}

fn verdict(expectation: Expectation, input: &str, output: &str) -> String {
    let ledger = ledger(expectation, input, output);
    ledger.findings(&ledger.input_ends, &ledger.input_ends).join("\n")
}

#[test]
fn each_violation_names_its_records() {
    let cases = [
        ("a1 b1", "lost: 1 of 3", r#""a2" from in-0 offset 2"#),
        ("a1 b1 a2 b1", "duplicated: 1 of 3", r#""b1" 2 times, from out-0 offset 1 to out-0 offset 3"#),
        ("a2 a1 b1", "reordered: 1", r#""a2" at out-0 offset 0 must follow "a1" at out-0 offset 1"#),
        ("a1 | b1 a2", "reordered: 1", r#""a2" at out-1 offset 1 must follow "a1" at out-0 offset 0"#),
        ("a1 b1 a2 c1", "unmatched: 1", r#""c1" at out-0 offset 3"#),
    ];
    for (output, heading, example) in cases {
        let verdict = verdict(expectation(Delivery::ExactlyOnce), "a1 b1 a2", output);
        assert!(verdict.starts_with(heading) && verdict.ends_with(example), "{verdict}");
    }
}

#[test]
fn only_inputs_of_one_key_and_partition_have_an_order() {
    assert_eq!(verdict(expectation(Delivery::ExactlyOnce), "a1 b1 a2 | a3", "a3 b1 a1 a2"), "");
}

#[test]
fn at_least_once_allows_a_replay_but_no_loss() {
    assert_eq!(verdict(expectation(Delivery::AtLeastOnce), "a1 a2 a3", "a1 a2 a1 a2 a3"), "");
    assert!(verdict(expectation(Delivery::AtLeastOnce), "a1 a2", "a1 a1").starts_with("lost"));
}

#[test]
fn order_and_unmatched_records_can_be_left_unchecked() {
    let lenient = Expectation { ordered: false, allow_unmatched: true, ..expectation(Delivery::ExactlyOnce) };
    assert_eq!(verdict(lenient, "a1 a2", "a2 c1 a1"), "");
}

#[test]
fn a_repeated_input_may_be_passed_on_or_dropped() {
    let passes = |output| verdict(expectation(Delivery::ExactlyOnce), "a1 a1", output).is_empty();
    assert_eq!(["", "a1", "a1 a1", "a1 a1 a1"].map(passes), [false, true, true, false]);
}

#[test]
fn input_after_the_goal_needs_no_output() {
    let ledger = ledger(expectation(Delivery::ExactlyOnce), "a1 a2 a3 | b1", "a1 a2");
    assert!(ledger.findings(&[(0, 1)].into(), &[(0, 1)].into()).is_empty());
}

#[test]
fn an_output_may_be_read_before_its_input() {
    let mut ledger = ledger(expectation(Delivery::ExactlyOnce), "", "a1 a1");
    records("a1 a2").for_each(|record| ledger.add_input(&record));
    assert_eq!(ledger.counts.pending, 1);
}

#[test]
fn ids_that_differ_only_after_a_long_prefix_are_distinct() {
    let long = "a".repeat(100);
    let verdict =
        verdict(expectation(Delivery::AtLeastOnce), &format!("{long}1 {long}2"), &format!("{long}1"));
    assert!(verdict.starts_with("lost: 1 of 2"), "{verdict}");
}

#[test]
fn a_comparison_that_proves_nothing_fails() {
    let base = expectation(Delivery::AtLeastOnce);
    assert!(verdict(base.clone(), "", "").contains("nothing was tested"));

    let by_key = Expectation { input_id: Selector::Key, output_id: Selector::Key, ..base.clone() };
    assert!(verdict(by_key, "a1 a2", "a1").contains(r#"in-0 offset 0 has the id "a" too"#));

    let by_header = Expectation { output_id: Selector::Header("id".into()), ..base };
    assert!(
        verdict(by_header, "a1", "a1").ends_with("out-0 offset 0 cannot be matched: it has no header id")
    );
}

#[test]
fn an_id_is_the_same_in_a_key_a_header_and_json() {
    let record = Record {
        key: Some("7".into()),
        value: Some(r#"{"id": 7, "order": {"items": ["7"]}, "a.b": 7, "none": null}"#.into()),
        headers: vec![("id".into(), Some("6".into())), ("id".into(), Some("7".into()))],
        ..Record::default()
    };
    let id = |text| Selector::parse(text).unwrap().id(&record);
    for text in ["key", "header:id", "json:id", "json:$.id", "json:order.items.0", "json:/a.b"] {
        assert_eq!(id(text).unwrap(), b"7", "{text}");
    }
    assert_eq!(id("json:none").unwrap_err(), "its value has no field none");
}

#[test]
fn input_that_was_not_taken_is_unprocessed() {
    let ledger = ledger(expectation(Delivery::AtLeastOnce), "a1 b1 c1 d1 e1", "a1 c1");
    let findings = ledger.findings(&ledger.input_ends, &ledger.answered_ends());
    assert!(findings[0].starts_with("lost: 1 of 5") && findings[0].contains("b1"), "{findings:?}");
    assert!(findings[1].starts_with("unprocessed") && findings[1].contains("2 of 5"), "{findings:?}");
}

/// The number of records of `a1 b1 a2` that count as lost, if the final read from `start` finds `last`. There, `-`
/// is an offset without a record.
fn lost_at_the_end(start: i64, last: &str, removals: &Removals) -> usize {
    let ledger = ledger(expectation(Delivery::AtLeastOnce), "", "a1 b1 a2");
    let mut reading = Reading::default();
    records(last)
        .filter(|record| record.value != Some("-".into()))
        .for_each(|record| reading.add(&record, Duration::ZERO));
    let last = FinalReading { reading, starts: [(0, start)].into(), at: Duration::ZERO, timestamp_ms: 0 };
    let finding = ledger.output_reading.lost_in(&last, removals, "out");
    finding.map_or(0, |finding| finding.split(' ').nth(1).unwrap().parse().unwrap())
}

#[test]
fn an_output_may_be_gone_only_if_the_scenario_removed_it() {
    let mut compacted = Removals::default();
    compacted.is_compacted = true;
    let all = [Removals::default(), Removals::below([(0, 1)].into()), compacted];
    let lost = |start, last| all.each_ref().map(|removals| lost_at_the_end(start, last, removals));
    assert_eq!(lost(0, "a1 b1 a2"), [0, 0, 0]);
    assert_eq!(lost(1, "- b1 a2"), [1, 0, 0]);
    assert_eq!(lost(0, "- b1 a2"), [1, 1, 0]);
    assert_eq!(lost(3, ""), [3, 2, 3]);
    assert_eq!(lost(0, "a1 b1"), [1, 1, 1]);
    assert_eq!(lost(0, "a1 c1 a2"), [1, 1, 1]);
}

/// The finding if three outputs, each with a timestamp and the second at which it was read, are gone after 10 s.
fn all_gone(outputs: [(i64, u64); 3], removals: &Removals) -> String {
    let mut reading = Reading::default();
    for (record, (timestamp_ms, read_at_s)) in records("a1 b1 c1").zip(outputs) {
        reading.add(&Record { timestamp_ms, ..record }, Duration::from_secs(read_at_s));
    }
    let last = FinalReading {
        reading: Reading::default(),
        starts: [(0, 3)].into(),
        at: Duration::from_secs(10),
        timestamp_ms: 0,
    };
    reading.lost_in(&last, removals, "out").unwrap()
}

#[test]
fn a_declared_loss_excuses_only_the_output_before_it_whatever_its_timestamps() {
    let mut removals = Removals::default();
    removals.lost_until = Some(Duration::from_secs(5));
    let finding = all_gone([(0, 1), (-60_000, 6), (600_000, 7)], &removals);
    assert!(finding.starts_with("lost: 2 of 3") && !finding.contains("offset 0"), "{finding}");
}

#[test]
fn retention_excuses_only_the_outputs_with_old_timestamps() {
    let defaults: crate::check::NodeSettings<'_> = Box::new(|_| None);
    let removals = Removals::of("out", &[], &[defaults], crate::clients::workload::Clock::start());
    let finding = all_gone([(-8 * 86_400_000, 1), (0, 1), (0, 1)], &removals);
    assert!(finding.starts_with("lost: 2 of 3") && !finding.contains("offset 0"), "{finding}");
}
