//! Tests of the HTML report, using synthetic results and files written by earlier releases.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use super::events::Event;
use super::*;
use crate::clients::workload::{Clock, Load};
use crate::report::view::View;
use crate::wait::{self, Probe, TIMEOUT};

fn scenario(name: &str) -> ScenarioRecord {
    ScenarioRecord {
        name: name.into(),
        target: "plimsoll".into(),
        duration_s: 20.0,
        ..ScenarioRecord::default()
    }
}

fn disk(name: &str, states: &[&str]) -> DiskSeries {
    let states = (1..).zip(states).map(|(at_s, state)| (f64::from(at_s), (*state).to_owned())).collect();
    DiskSeries { name: name.into(), samples: vec![(1.0, 10, 100), (19.0, 90, 100)], states }
}

fn load(topic: &str) -> LoadSeries {
    LoadSeries { name: topic.into(), samples: vec![(1.0, 4096.0, 2.0, 30.0), (1.5, 0.0, 0.0, 0.0)] }
}

fn event(subject: Subject, kind: EventKind, name: &str) -> Event {
    Event { subject, kind, name: name.into(), from_s: 5.0, to_s: Some(10.0) }
}

/// Renders the HTML report for `scenarios`, giving each scenario the same `events`.
fn page(scenarios: Vec<ScenarioRecord>, events: &[Event]) -> String {
    let mut all = RunEvents::default();
    scenarios
        .iter()
        .for_each(|scenario| all.add(scenario, events.to_vec(), Default::default(), Default::default()));
    html::page(&RunRecord { started_at_ms: 1, seed: 1, scenarios }, &all)
}

#[track_caller]
fn assert_in_order(page: &str, parts: &[&str]) {
    let mut rest = page;
    for part in parts {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("`{part}` does not follow in:\n{rest}")).1;
    }
}

#[test]
fn the_page_opens_with_the_failure_and_its_topic() {
    let failed = ScenarioRecord {
        verdict: TestOutcome::Failed("read orders back: 1 anomalies in topic orders".into()),
        steps: vec![Step { name: "read orders back".into(), from_s: 12.0, to_s: 15.0, held: false }],
        disks: vec![disk("1/data-0", &[])],
        loads: vec![load("calm"), load("orders")],
        ..scenario("second")
    };

    let page = page(vec![scenario("first"), failed], &[]);

    let plots = ["Topic orders", "orders: throughput", "Disk 1/data-0", "calm: throughput"];
    assert_in_order(
        &page,
        &[&["<h3>second", "Step 1 failed at 15.0 s", "--failure:75.00%"], &plots[..]].concat(),
    );
    assert_in_order(&page, &["calm: throughput", "Results", "<h3>first", "Time since the start", ">15 s<"]);
}

#[test]
fn partitions_with_one_history_share_a_labelled_row() {
    let mut record = scenario("many");
    for index in 0..70 {
        let last = if index == 11 { 2 } else { 1 };
        record.leaders.insert(format!("orders-{index}"), vec![(1.0, 1), (6.0, -1), (8.0, last)]);
    }
    record.leaders.insert("notes-0".into(), record.leaders["orders-0"].clone());

    let page = page(vec![record], &[]);

    assert_in_order(&page, &["led by node 2", ">notes [0], orders [0–10, 12–69]<", ">orders [11]<"]);
    assert_eq!(page.matches("no leader: 6.0 to 8.0 s").count(), 2);
}

#[test]
fn outages_and_faults_are_drawn_by_name() {
    let mut record = ScenarioRecord { disks: vec![disk("2/data-0", &["online"])], ..scenario("faults") };
    record.disks[0].samples.push((19.5, 90, 90));
    record.leaders.insert("orders-0".into(), vec![(1.0, 2), (7.0, 1)]);
    let events = [
        event(Subject::Node(2), EventKind::Outage, "killed"),
        event(Subject::Disk("2/data-0".into()), EventKind::Fault, "filled"),
    ];

    let page = page(vec![record], &events);

    assert_in_order(&page, &["<b>node 2</b> killed", "left:25.00%;width:25.00%", "<b>2/data-0</b> filled"]);
    assert_in_order(&page, &["resized to 90", "node is down", "node 2 killed: 5.0 to 7.0 s"]);
}

#[test]
fn the_final_enlargement_neither_sets_the_scale_nor_counts_as_a_fault() {
    let samples = vec![(0.0, 0, 1024), (10.0, 1024, 1024), (15.0, 512, 1024), (16.0, 512, 1 << 30)];
    let disks = vec![DiskSeries { samples, ..disk("1/data-0", &["online"]) }];

    let page = page(vec![ScenarioRecord { disks, ..scenario("fills") }], &[]);

    assert_in_order(&page, &["M0.00,100L50.00,0L75.00,50", r#"limit" d="M0.00,0L75.00,0""#, ">1KiB<"]);
    assert!(!page.contains("injected fault") && !page.contains("1GiB"));
}

#[test]
fn a_disk_that_shrinks_after_it_grew_has_a_fault_until_it_grows_again() {
    let samples = [(0.0, 1024), (2.0, 4096), (4.0, 2048), (6.0, 3072), (8.0, 256), (9.0, 512), (10.0, 1024)];
    let samples = samples.map(|(at_s, size)| (at_s, 100, size)).into();
    let disks = vec![DiskSeries { samples, ..disk("1/data-0", &[]) }];

    let page = page(vec![ScenarioRecord { disks, ..scenario("shrinks") }], &[]);

    assert_in_order(&page, &["2KiB: 4.0 to 6.0 s", "8.0 to 9.0 s", "9.0 to 10.0 s"]);
    assert_eq!(page.matches("title=\"resized to").count(), 3);
}

#[test]
fn a_saved_report_shows_when_the_ballast_was_released() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    fs::write(path("events.json"), include_str!("../../tests/fixtures/report/events-2.json")).unwrap();
    let record = ScenarioRecord { disks: vec![disk("1/data-0", &["online"])], ..scenario("fills") };

    write(directory.path(), &RunRecord { started_at_ms: 1, seed: 1, scenarios: vec![record] }).unwrap();

    let band = r#"ballast" d="M5.00,90L50.00,90L50.00,100L75.00,100L75.00,90L95.00,90V100H5.00Z""#;
    assert_in_order(&fs::read_to_string(path("report.html")).unwrap(), &["</i>ballast<", band]);
}

#[test]
fn every_state_has_a_colour_of_its_own() {
    let states = ["online", "saturated", "stalled", "detached", "offline", "of-a-later-release"];

    let page =
        page(vec![ScenarioRecord { disks: vec![disk("1/data-0", &states)], ..scenario("states") }], &[]);

    let mut colours = Vec::new();
    for state in states {
        let before = page.split_once(&format!("\"></i>{state}<")).expect("a key in the legend").0;
        let class = before.rsplit_once('"').unwrap().1;
        let rule = page.lines().find(|line| line.contains(&format!(".{class} {{ --colour"))).expect("a rule");
        colours.push(rule.split_once("--colour").unwrap().1);
    }
    colours.sort_unstable();
    colours.dedup();
    assert_eq!(colours.len(), states.len());
}

#[test]
fn text_from_users_stays_text() {
    let text = "\"><script>alert(1)</script>";
    let record = ScenarioRecord {
        shows: text.into(),
        target: text.into(),
        verdict: TestOutcome::Failed(text.repeat(100)),
        steps: vec![Step { name: text.into(), from_s: 0.0, to_s: 9.0, held: false }],
        disks: vec![disk(text, &[text])],
        leaders: BTreeMap::from([(text.into(), vec![(1.0, 1)])]),
        loads: vec![load(text)],
        ..scenario(text)
    };

    let page =
        page(vec![record.clone(), record], &[event(Subject::Disk(text.into()), EventKind::Fault, text)]);

    assert!(page.contains("&quot;&gt;&lt;script&gt;"));
    assert!(!page.contains("<script") && !page.contains("src=") && !page.contains("url("));
}

#[test]
fn extreme_numbers_give_a_valid_page() {
    for number in [0.0, -1.0, 1e300] {
        let record = ScenarioRecord {
            duration_s: number,
            disks: vec![DiskSeries { samples: vec![(number, u64::MAX, 0)], ..DiskSeries::default() }],
            leaders: BTreeMap::from([(String::new(), vec![(0.0, i32::MAX), (number, i32::MIN)])]),
            loads: vec![LoadSeries {
                name: "orders".into(),
                samples: vec![(number, number, number, number)],
            }],
            ..scenario("extreme")
        };
        let run = RunRecord { started_at_ms: u64::MAX, seed: 0, scenarios: vec![record] };

        assert!(!html::page(&run, &RunEvents::default()).contains("NaN"));
    }
}

#[test]
fn the_record_of_an_earlier_release_still_renders() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("run.json"), include_str!("../../tests/fixtures/report/run.json"))
        .unwrap();

    write(directory.path(), &read(directory.path()).unwrap()).unwrap();

    let page = fs::read_to_string(directory.path().join("report.html")).unwrap();
    assert_in_order(&page, &["1 failed", "Topic orders", "saturated", "were not recorded"]);
}

#[test]
fn a_saved_report_shows_the_traffic_lag_and_output_of_applications() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    fs::write(path("events.json"), include_str!("../../tests/fixtures/report/events-applications.json"))
        .unwrap();

    write(directory.path(), &RunRecord { started_at_ms: 1, seed: 1, scenarios: vec![scenario("shop")] })
        .unwrap();

    let page = fs::read_to_string(path("report.html")).unwrap();
    let parts = [
        "application billing",
        "lag of group billing",
        "input, 200 records",
        "output, 150 records",
        "50 left without an output",
        "&lt;done&gt;",
    ];
    assert_in_order(&page, &parts);
    assert!(!page.contains("NaN"));
}

#[test]
fn a_saved_report_keeps_its_events_and_another_run_does_not_get_them() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    fs::write(path("run.json"), include_str!("../../tests/fixtures/report/run.json")).unwrap();
    fs::write(path("events.json"), include_str!("../../tests/fixtures/report/events-1.json")).unwrap();
    let mut run = read(directory.path()).unwrap();
    let has_events = |run: &RunRecord| {
        write(directory.path(), run).unwrap();
        fs::read_to_string(path("report.html")).unwrap().contains("<b>node 1</b> exited with code 1")
    };

    assert!(has_events(&run));
    assert!(has_events(&read(directory.path()).unwrap()));
    run.started_at_ms += 1;
    assert!(!has_events(&run));

    fs::write(path("events.json"), r#"{"version":3,"started_at_ms":0,"scenarios":[]}"#).unwrap();
    assert!(write(directory.path(), &run).unwrap_err().to_string().contains("has version 3"));
}

#[test]
fn a_deleted_topic_differs_from_one_without_a_leader() {
    let recorder = Recorder::new(Clock::start(), View::silent(), scenario("deletes"));

    recorder.leaders(&BTreeMap::from([("gone-0".into(), Some(1)), ("stays-0".into(), Some(1))]));
    recorder.leaders(&BTreeMap::from([("stays-0".into(), None)]));

    let subjects: Vec<_> = recorder.events().into_iter().map(|event| event.subject).collect();
    assert_eq!(subjects, [Subject::Topic("gone".into())]);
}

#[test]
fn a_load_that_is_never_verified_has_its_throughput() {
    let recorder = Recorder::new(Clock::start(), View::silent(), scenario("fails"));
    let counter = Arc::new(AtomicU64::new(3));
    recorder.follow_load(&Load::new("orders", 1), Arc::clone(&counter));

    let load = wait::until(TIMEOUT, || {
        recorder.show_rate();
        let load = recorder.finish(TestOutcome::Held).loads.pop();
        Ok(load.map_or_else(|| Probe::NotYet("no sample".into()), Probe::Ready))
    });

    let load = load.unwrap();
    assert_eq!(load.name, "orders");
    assert!(load.samples[0].1 > 0.0);
}
