use std::collections::BTreeSet;
use std::path::Path;

use super::harm::{Harm, harm, undo};
use super::schedule::DAY_MS;
use super::*;
use crate::plan::FLOOD;
use crate::plan::action::{Action, DiskAction, NodeAction, Nodes, TopicAction};
use crate::plan::{Condition, Plan, Task, parse_strictly};

/// Asserts that a plan never injects more faults at once than the cluster can survive, without reusing the
/// scheduler's logic.
fn assert_tolerable(plan: &Plan) {
    let all = Vec::from_iter(1..=i32::from(plan.cluster.nodes));
    let has_one_replica = plan.topics[0].replicas[0].len() == 1;
    let mut away = None;
    let mut touched = BTreeSet::<i32>::new();
    let mut has_loss = false;
    for step in &plan.steps {
        match &step.task {
            Task::Wait(Condition::InSync(None)) => (touched, has_loss) = (BTreeSet::new(), false),
            Task::Wait(Condition::Running(_)) | Task::Do(Action::Node(NodeAction::ConfirmRemoval, _)) => {
                away = None
            }
            Task::Do(action) if harm(action) != Harm::None => {
                let place = format!("{action} in {}", plan.name);
                assert!(away.is_none() || away == action.nodes(), "{place} while {away:?} is away");
                if !undo(action).is_empty() {
                    away = action.nodes();
                }
                touched.extend(if let Some(Nodes::Ids(ids)) = action.nodes() { ids } else { &all });
                has_loss |= harm(action) == Harm::Loss;
                assert!(!has_loss || touched.len() == 1, "{place}");

                let has_other_copy = match action {
                    Action::Topic(TopicAction::Segment { offloaded, .. }, topic) => {
                        *offloaded || topic == FLOOD
                    }
                    Action::Node(NodeAction::PowerLoss, _) => {
                        plan.broker.contains_key("log.flush.interval.messages")
                    }
                    _ => harm(action) != Harm::Loss,
                };
                assert!(has_other_copy || !has_one_replica, "{place}");
            }
            _ => {}
        }
    }
}

#[test]
fn every_seed_is_tolerable_also_with_events_left_out() {
    for seed in 0..500 {
        let mut draw = Draw::new(seed, EVENTS);
        while !draw.events.is_empty() {
            assert_tolerable(&schedule(&format!("seed-{seed}"), &draw, None));
            draw.events.remove(seed as usize % draw.events.len());
        }
    }
}

#[test]
fn tombstones_do_not_expire_from_a_copy_until_its_restored_replicas_are_in_sync() {
    let mut restores = 0;
    for draw in (0..500).map(|seed| Draw::new(seed, EVENTS)).filter(|it| it.setup.has(Feature::Compaction)) {
        let mut tombstones_expire = true;
        let mut has_copy = false;
        let mut is_catching_up = false;
        for step in schedule("soak", &draw, None).steps {
            match step.task {
                Task::Do(Action::Topic(TopicAction::Configure(settings), _)) => {
                    if let Some(retention_ms) = settings.get("delete.retention.ms") {
                        tombstones_expire = *retention_ms != DAY_MS.to_string();
                    }
                }
                Task::Do(Action::Disk(DiskAction::Copy, ..)) => has_copy = true,
                Task::Do(Action::Disk(DiskAction::RestoreCopy, ..)) => {
                    has_copy = false;
                    is_catching_up = true;
                    restores += 1;
                }
                Task::Wait(Condition::InSync(None)) => is_catching_up = false,
                _ => {}
            }
            assert!(!(tombstones_expire && (has_copy || is_catching_up)), "{draw:?}");
        }
    }
    assert!(restores > 0);
}

#[test]
fn seeds_repeat_and_together_use_every_feature_and_action() {
    assert_eq!(Draw::new(7, 5).events, Draw::new(7, EVENTS).events[..5]);
    assert_ne!(Draw::new(7, EVENTS), Draw::new(8, EVENTS));
    let mut features = BTreeSet::new();
    let mut names = BTreeSet::new();
    for draw in (0..200).map(|seed| Draw::new(seed, EVENTS)) {
        let plan = schedule("soak", &draw, None);
        let read = parse_strictly(&plan.to_toml().unwrap(), Path::new("soak.toml")).unwrap();
        assert_eq!(format!("{read:?}"), format!("{plan:?}"));
        features.extend(draw.features());
        names.extend(plan.steps.iter().filter_map(|step| match &step.task {
            Task::Do(action) => Some(action.name()),
            _ => None,
        }));
    }
    assert_eq!(features, Feature::all().take_while(|it| *it != Feature::ApplicationPause).collect());
    // `restore-files` is not listed, because it runs as part of `heal`.
    let expected = "add-partitions break break-store change-address close-controller-port configure-brokers \
        configure-topic confirm-removal copy corrupt corrupt-segment delete-files delete-records delete-segment \
        delete-topic drop-damaged elect-leaders evacuate fault fill fill-store follow-advice free hang heal isolate \
        kill limit-files lose-writes move-replicas pause power-loss reassign recreate-topic rejoin repair \
        repair-store resize restart restore-copy resume set-clock shrink slow squeeze start start-copy stop \
        unmount-store upgrade wipe";
    assert_eq!(Vec::from_iter(names).join(" "), expected);
}

#[test]
fn the_manual_has_every_feature() {
    let manual = include_str!("../../../docs/testing/soak.md");
    for feature in Feature::all() {
        assert!(manual.contains(&format!("`{feature}`")), "the manual lacks {feature}");
    }
}

#[test]
fn only_the_steps_that_matter_are_left() {
    let steps = script(3).steps;
    let (Some(first), Some(last)) = (steps.get(4).copied(), steps.get(12).copied()) else { panic!() };
    let mut tries = 0;
    let short = shorten(steps, |steps| {
        tries += 1;
        let first = steps.iter().position(|step| *step == first);
        Ok(first.is_some_and(|first| steps.iter().skip(first + 1).any(|step| *step == last)))
    });
    assert_eq!(short.unwrap(), [first, last]);
    assert!(tries < 40, "{tries}");
}

#[test]
fn a_users_scenario_keeps_its_steps_and_gets_faults_of_every_tolerated_kind() {
    let text = "topic = [{ name = 'a' }]\napplication = [{ name = 'shop', command = 'true' }]\nstep = [{ do = 'rejoin' }]";
    let own = OwnScenario::new(parse_strictly(text, Path::new("own.toml")).unwrap()).unwrap();
    let selection = Selection { own: Some(own), ..Selection::default() };
    let mut features = BTreeSet::new();
    for draw in (0..100).map(|seed| selection.draw(seed, EVENTS).unwrap()) {
        let plan = selection.plan("own", &draw);
        assert_eq!(plan.steps[0].to_string(), "rejoin");
        let read = parse_strictly(&plan.to_toml().unwrap(), Path::new("own.toml")).unwrap();
        assert_eq!(format!("{read:?}"), format!("{plan:?}"));
        features.extend(draw.features());
    }
    let expected =
        Feature::all().filter(|it| OwnScenario::tolerates(*it) || *it >= Feature::ApplicationPause);
    assert_eq!(features, expected.collect());
}

/// The steps that 50 seeds add to a user's scenario.
fn steps_drawn_for(text: &str) -> Vec<Task> {
    let plan = parse_strictly(text, Path::new("own.toml")).unwrap();
    let own_steps = plan.steps.len();
    let selection = Selection { own: Some(OwnScenario::new(plan).unwrap()), ..Selection::default() };
    let plans = (0..50).map(|seed| selection.plan("own", &selection.draw(seed, EVENTS).unwrap()));
    plans.flat_map(|plan| plan.steps.into_iter().skip(own_steps)).map(|step| step.task).collect()
}

#[test]
fn an_application_that_has_finished_gets_no_signal() {
    let steps = steps_drawn_for(
        "topic = [{ name = 'a' }]\nstep = [{ wait = 'finished', application = 'job' }]\n\
         application = [{ name = 'shop', command = 'true' }, { name = 'job', command = 'true' }]",
    );
    let is_signalled =
        |wanted: &str| steps.iter().any(|task| matches!(task, Task::Application(_, name) if name == wanted));
    assert!(is_signalled("shop") && !is_signalled("job"));
}

#[test]
fn commits_are_not_demanded_below_the_users_min_insync_replicas() {
    let checks_with = |settings: &str| {
        let steps = steps_drawn_for(&format!(
            "topic = [{{ name = 'a' }}]\nproducer = [{{ topic = 'a' }}]\n{settings}"
        ));
        let is_check =
            |task: &&Task| matches!(task, Task::Wait(Condition::Commits { topic, .. }) if topic == "idle");
        steps.iter().filter(is_check).count()
    };
    let step =
        |count: u8| format!("step = [{{ do = 'configure-brokers', config.min.insync.replicas = {count} }}]");
    assert!(checks_with("broker.min.insync.replicas = 3") < checks_with("broker.min.insync.replicas = 2"));
    assert!(checks_with(&step(3)) < checks_with(&step(2)));
}
