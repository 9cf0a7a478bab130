//! The tests: every check has a sabotage that trips it, plans that once failed pass, and a seed repeats.

use std::path::Path;
use std::process::ExitCode;

use anyhow::ensure;
use clap::ValueEnum as _;
use libtest_mimic::{Arguments, Trial};

use crate::check::{Kind, Outcome};
use crate::plan::{
    Client, Cluster, Disaster, Event, Fault, Guarantee, Operation, Plan, Protocol, Role, Settings, Step,
    Target, Topic,
};
use crate::run;

/// A seed with few clients, because a debug build is ten times slower than that of `ci/simulate`.
const FIXED_SEED: u64 = 136;

pub(crate) fn run() -> ExitCode {
    let mut tests = vec![
        test("a_plan_repeats".to_owned(), a_plan_repeats),
        test("a_failure_shrinks".to_owned(), a_failure_shrinks),
        test("a_restore_may_lose_a_moved_partition".to_owned(), a_restore_may_lose_a_moved_partition),
        test("a_restore_keeps_a_partly_moved_partition".to_owned(), a_restore_keeps_a_partly_moved_partition),
    ];
    for kind in Kind::value_variants() {
        let name =
            kind.to_possible_value().map(|value| value.get_name().replace('-', "_")).unwrap_or_default();
        tests.push(test(format!("sabotage::{name}"), || is_caught(*kind)));
    }
    tests.push(test("a_fixed_seed_passes".to_owned(), || run_cleanly(&Plan::generate(FIXED_SEED)).map(drop)));
    let plans = Path::new(env!("CARGO_MANIFEST_DIR")).join("regressions");
    for entry in std::fs::read_dir(plans).expect("the crate has regressions") {
        let path = entry.expect("the directory can be listed").path();
        let name = format!("regressions::{}", path.file_stem().unwrap_or_default().display());
        tests.push(test(name, move || passes(&crate::load(&path.to_string_lossy())?).map(drop)));
    }
    libtest_mimic::run(&Arguments::from_args(), tests).exit_code()
}

fn test(name: String, body: impl FnOnce() -> anyhow::Result<()> + Send + 'static) -> Trial {
    Trial::test(name, || body().map_err(|error| format!("{error:#}").into()))
}

fn run_cleanly(plan: &Plan) -> anyhow::Result<Outcome> {
    let outcome = run::in_child(plan, None, None)?;
    ensure!(outcome.findings.is_empty(), "{:#?}", outcome.findings);
    Ok(outcome)
}

/// A plan passes if it breaks no rule, and each of its kinds of event has taken effect.
fn passes(plan: &Plan) -> anyhow::Result<Outcome> {
    let outcome = run_cleanly(plan)?;
    for name in plan.steps.iter().map(|step| step.event.name()) {
        ensure!(outcome.counts.contains_key(&name), "{name} has had no effect");
    }
    Ok(outcome)
}

fn settings(pairs: &[(&str, &str)]) -> Settings {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// One node, a producer, a consumer and a committer, for half a minute.
fn small_plan(guarantee: Guarantee, events: Vec<Event>) -> Plan {
    let mut cluster = Cluster { controllers: 1, brokers: vec![1], ..Cluster::default() };
    cluster.settings =
        settings(&[("transaction.state.log.min.isr", "1"), ("share.coordinator.state.topic.min.isr", "1")]);
    for topic in ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
        cluster.settings.extend(
            ["num.partitions", "replication.factor"].map(|key| (format!("{topic}.{key}"), "1".to_owned())),
        );
    }
    cluster.settings.insert("log.dir.ballast.bytes".to_owned(), (8 << 20).to_string());
    let producer =
        Role::Producer { guarantee, records_max: 3, value_bytes_max: 100, keys: 10, compression: 0 };
    let roles = [producer, Client::default().role, Role::Committer { group_id_bytes: 10 }];
    let events = events.into_iter().chain([Event::Operation(Operation::ElectPreferred)]);
    Plan {
        seed: 1,
        cluster,
        topics: vec![Topic {
            name: "topic0".to_owned(),
            partitions: vec![vec![1]],
            settings: Settings::new(),
        }],
        clients: roles.into_iter().map(|role| Client { role, ..Client::default() }).collect(),
        steps: events.map(|event| Step { after_ms: 15_000, trigger: None, event }).collect(),
        sabotage: None,
    }
}

fn restore() -> Vec<Event> {
    vec![
        Event::Operation(Operation::Snapshot(Target::All)),
        Event::Disaster(Disaster::Restore { late: 1, delay_ms: 0, is_in_place: false }),
    ]
}

fn sabotaged(kind: Kind) -> Plan {
    let mut plan = match kind {
        Kind::RecordLost | Kind::RecordChanged | Kind::OffsetWentBack => {
            small_plan(Guarantee::Idempotent, restore())
        }
        Kind::UncommittedShown | Kind::NotAtomic | Kind::TransactionHangs => {
            small_plan(Guarantee::Transactional { version: 2, timeout_ms: 60_000 }, Vec::new())
        }
        Kind::UnservedWhileFull => small_plan(
            Guarantee::Idempotent,
            vec![Event::Fault(Fault::Fill { left_kib: Some(0), risk: None }, Target::All, 60_000)],
        ),
        _ => small_plan(Guarantee::Idempotent, Vec::new()),
    };
    match kind {
        Kind::RecordLost => plan.clients[0].stop_ms = Some(30_000),
        Kind::TransactionHangs => plan.clients[0].stop_ms = Some(10_000),
        Kind::UnservedWhileFull => plan.steps.truncate(1),
        Kind::DeletedReturned => plan.topics[0].settings = settings(&[("cleanup.policy", "compact")]),
        Kind::Fenced => {
            plan.cluster.brokers = vec![2];
            plan.topics[0].partitions = vec![vec![2]];
        }
        Kind::Redelivered => {
            let role = Role::Member {
                group: 0,
                protocol: Protocol::Share,
                is_static: false,
                rebalance_timeout_ms: 1,
                unknown_topics: 0,
            };
            plan.clients.push(Client { role, ..Client::default() });
            plan.steps[0].after_ms = 40_000;
        }
        _ => {}
    }
    Plan { sabotage: Some(kind), ..plan }
}

fn is_caught(kind: Kind) -> anyhow::Result<()> {
    let findings = run::in_child(&sabotaged(kind), None, None)?.findings;
    ensure!(findings.iter().any(|finding| finding.kind == kind), "the run has found only {findings:#?}");
    Ok(())
}

/// It is also the control of the sabotages: without one, their plan passes.
fn a_plan_repeats() -> anyhow::Result<()> {
    let mut plan = small_plan(Guarantee::Transactional { version: 2, timeout_ms: 10_000 }, restore());
    let cluster = &mut plan.cluster;
    (
        cluster.processors,
        cluster.preemption_percent,
        cluster.disk_delayed_percent,
        cluster.disk_delay_ms_max,
    ) = (2, 50, 20, 10);
    let outcome = run_cleanly(&plan)?;
    ensure!(run::in_child(&plan, None, None)? == outcome, "a second run differs");
    ensure!(
        run::in_child(&Plan { seed: 2, ..plan }, None, None)?.trace != outcome.trace,
        "the seed makes no difference"
    );
    Ok(())
}

/// Whether a run allows a loss if the last broker is drained after the other nodes' snapshots, and before its own.
fn allows_loss_after_a_drain(replicas: usize) -> anyhow::Result<bool> {
    let drained = replicas + 1;
    let operations = [
        Operation::Snapshot(Target::All),
        Operation::Drain(Target::Node(drained)),
        Operation::Snapshot(Target::Node(drained)),
    ];
    let mut events = Vec::from(operations.map(Event::Operation));
    events.push(Event::Disaster(Disaster::Restore { late: 1, delay_ms: 0, is_in_place: false }));
    let mut plan = small_plan(Guarantee::Idempotent, events);
    plan.cluster.brokers = (1..=drained).collect();
    plan.cluster.settings.insert("offsets.topic.replication.factor".to_owned(), replicas.to_string());
    plan.topics[0].partitions = vec![(2..=drained).collect()];
    Ok(passes(&plan)?.counts.contains_key("allowed losses"))
}

fn a_restore_may_lose_a_moved_partition() -> anyhow::Result<()> {
    ensure!(allows_loss_after_a_drain(1)?, "no snapshot has the log");
    Ok(())
}

fn a_restore_keeps_a_partly_moved_partition() -> anyhow::Result<()> {
    ensure!(!allows_loss_after_a_drain(2)?, "the replica that stayed has the log");
    Ok(())
}

fn a_failure_shrinks() -> anyhow::Result<()> {
    let plan = Plan::generate(1);
    let needed = plan.steps[plan.steps.len() / 2].event.clone();
    let shrunk = crate::plan::shrink(plan, 200, |plan| plan.steps.iter().any(|step| step.event == needed));
    ensure!(
        shrunk.steps.len() == 1 && shrunk.clients.iter().all(|client| client.copies == 0),
        "{}",
        shrunk.to_text()
    );
    Ok(())
}
