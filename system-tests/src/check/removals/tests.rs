//! Each test lists admin requests, and checks whether they allow the removal of a record at offset 10 that was
//! sent at second 10.

use super::*;

const NOW: Duration = Duration::from_secs(100);
const RECORD: Candidate =
    Candidate { partition: 0, offset: 10, sent_at: Duration::from_secs(10), bytes_from: 1_000 };

type Configs<'a> = &'a [(&'a str, &'a str)];

fn owned(configs: Configs<'_>) -> BTreeMap<String, String> {
    configs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
}

fn create(configs: Configs<'_>) -> (u64, Effect, Change) {
    (0, Effect::Confirmed, Change::CreateTopic("t".into(), owned(configs)))
}

fn configure(at_s: u64, effect: Effect, configs: Configs<'_>) -> (u64, Effect, Change) {
    (at_s, effect, Change::ConfigureTopic("t".into(), owned(configs)))
}

fn delete(at_s: u64, effect: Effect, partition: i32, offset: i64) -> (u64, Effect, Change) {
    (at_s, effect, Change::DeleteRecords { topic: "t".into(), partition, offset })
}

fn removals(broker: Configs<'_>, changes: &[(u64, Effect, Change)]) -> Removals {
    let clock = Clock::start();
    let entry =
        |(at_s, effect, change)| Entry { change, effect, at: Instant::now() + Duration::from_secs(at_s) };
    let journal: Vec<_> = changes.iter().cloned().map(entry).collect();
    Removals::of("t", &journal, &[Box::new(|key| owned(broker).remove(key))], clock)
}

fn permits(changes: &[(u64, Effect, Change)]) -> bool {
    removals(&[], changes).permit(RECORD, NOW)
}

#[test]
fn nothing_may_be_missing_by_default() {
    assert!(!permits(&[create(&[])]));
    let other =
        (1, Effect::Confirmed, Change::ConfigureTopic("other".into(), owned(&[("retention.ms", "1")])));
    assert!(!permits(&[create(&[]), other]));
}

#[test]
fn retention_removes_only_what_is_beyond_its_limit() {
    for (key, beyond, within) in [
        ("retention.ms", "90000", "90001"),
        ("disk.pressure.retention.ms", "90000", "90001"),
        ("retention.bytes", "1000", "1001"),
    ] {
        assert!(permits(&[create(&[(key, beyond)])]), "{key}");
        assert!(!permits(&[create(&[(key, within)])]), "{key}");
        assert!(!permits(&[create(&[(key, beyond), ("cleanup.policy", "compact")])]), "{key}");
    }
}

#[test]
fn a_limit_applies_until_a_change_of_it_is_confirmed() {
    let lifted = |at_s, effect| {
        permits(&[create(&[("retention.ms", "1")]), configure(at_s, effect, &[("retention.ms", "-1")])])
    };
    assert!(!lifted(5, Effect::Confirmed));
    assert!(lifted(5, Effect::Possible));
    assert!(lifted(20, Effect::Confirmed));
}

#[test]
fn a_later_limit_applies_to_earlier_records() {
    assert!(permits(&[create(&[]), configure(50, Effect::Possible, &[("retention.bytes", "1")])]));
}

#[test]
fn the_brokers_defaults_apply_unless_the_topic_overrides_them() {
    let permits = |broker, changes: &[_]| removals(broker, changes).permit(RECORD, NOW);
    assert!(permits(&[("log.retention.minutes", "1")], &[create(&[])]));
    assert!(!permits(&[("log.retention.minutes", "2")], &[create(&[])]));
    assert!(!permits(&[("log.retention.minutes", "1")], &[create(&[("retention.ms", "-1")])]));

    let dynamic =
        (50, Effect::Confirmed, Change::ConfigureBrokers(None, owned(&[("log.retention.ms", "1")])));
    assert!(permits(&[], &[create(&[]), dynamic.clone()]));
    assert!(!permits(&[], &[create(&[("retention.ms", "-1")]), dynamic]));
}

#[test]
fn a_clock_that_was_ahead_ages_the_records() {
    let skew = (0, Effect::Confirmed, Change::DeclareClockSkew(Duration::from_secs(3600)));
    assert!(permits(&[create(&[("retention.ms", "3600000")]), skew]));
}

#[test]
fn delete_records_removes_only_what_it_names() {
    assert!(permits(&[delete(50, Effect::Confirmed, 0, 11)]));
    assert!(!permits(&[delete(50, Effect::Confirmed, 0, 10)]));
    assert!(!permits(&[delete(50, Effect::Confirmed, 1, 11)]));
    assert!(permits(&[delete(50, Effect::Confirmed, 0, -1)]));
    assert!(!permits(&[delete(5, Effect::Confirmed, 0, -1)]));
    assert!(permits(&[delete(5, Effect::Pending, 0, -1)]));
}

#[test]
fn a_topic_that_was_compacted_for_a_while_stays_so() {
    let policy = |at_s, value| configure(at_s, Effect::Confirmed, &[("cleanup.policy", value)]);
    assert!(!removals(&[], &[create(&[])]).is_compacted);
    assert!(removals(&[], &[create(&[]), policy(1, "compact"), policy(2, "delete")]).is_compacted);
}
