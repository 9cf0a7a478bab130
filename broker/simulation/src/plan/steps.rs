//! Draws the steps.
//!
//! Each run uses only some kinds of events, because a few kinds together go deeper than all at once. Events come in
//! incidents: a few in quick succession, around one partition or one client.

use super::{
    Damage, Disaster, Event, Fault, Operation, Place, Plan, Quorum, Role, Step, Target, Trigger, settings,
};
use crate::os::disk::Survival;
use crate::random::Random;

/// The time over which the steps are spread. With the recovery and the checks, a run lasts about ten minutes.
const DURATION_MS: u64 = 400_000;

const RISKS: &[&str] = &["lossless", "superseded-records", "oldest-records"];
/// Lines that announce work which a fault could interrupt, or after which there is new state to lose.
const LOG_TRIGGERS: &[&str] = &["compacted", "damaged records", "uploaded", "truncat", "retention", "moving"];

type Draw = fn(&mut Incident<'_>) -> Option<Event>;

/// Each kind of event, with the percentage of runs that use it.
const KINDS: &[(u64, Draw)] = &[
    (65, |it| it.fault(Fault::Kill)),
    (55, |it| it.fault(Fault::Stop)),
    (25, |it| {
        let survival = it.random.pick(&[Survival::Nothing, Survival::Prefix, Survival::SomeBlocks]);
        it.fault(Fault::PowerLoss(survival))
    }),
    (50, |it| {
        let producers = Vec::from_iter(it.plan.clients.iter().filter(|client| client.in_flight_max > 1));
        let topic = it.random.pick_any(&producers)?.topic;
        let place = Place::Partition(topic, it.random.index(it.plan.topics[topic].partitions.len()));
        let target = it.random.pick(&[Target::Leader(place), Target::InSync(place), Target::All]);
        Some(Event::Fault(Fault::StopUnanswered, target, it.random.magnitude(1, 15_000)))
    }),
    (20, |it| Some(Event::Fault(Fault::SecondProcess, it.target(), 0))),
    (55, |it| it.fault(Fault::Pause)),
    (35, |it| {
        let (inbound, outbound) = it.random.pick(&[(true, true), (true, true), (true, false), (false, true)]);
        let from_clients = it.random.percent(30);
        it.fault(Fault::Isolate { inbound, outbound, from_clients })
    }),
    (25, |it| {
        let other = it.target();
        it.fault(Fault::Cut(other))
    }),
    (10, |it| {
        let delay_ms = it.random.magnitude(50, 5000);
        it.fault(Fault::SlowLinks { delay_ms })
    }),
    (15, |it| it.fault(Fault::ResetConnections)),
    (10, |it| {
        let skew_ms = it.random.pick(&[-1, 1]) * it.random.magnitude(1000, 600_000) as i64;
        it.fault(Fault::SkewClock { skew_ms })
    }),
    (25, |it| {
        let (disk, only_syncs) = (it.random.index(6), it.random.percent(40));
        it.fault(Fault::StallDisk { disk, only_syncs })
    }),
    (10, |it| {
        let (disk, operations) = (it.random.index(6), it.random.pick(&[1, u64::MAX]));
        it.fault(Fault::FailDisk { disk, operations })
    }),
    (20, |it| {
        // A broker's log directories come before its metadata disk.
        let cluster = &it.plan.cluster;
        let (suffix, nodes, disks) = if it.random.percent(70) {
            (".log".to_owned(), cluster.brokers.clone(), cluster.log_dirs)
        } else {
            (String::new(), cluster.nodes(), cluster.log_dirs + 1)
        };
        let (disk, node) = (it.random.index(disks), Target::Node(it.random.pick(&nodes)));
        let target = it.random.pick(&[node, node, Target::All]);
        Some(Event::Fault(Fault::FailSyncs { disk, suffix }, target, it.random.magnitude(1, 30_000)))
    }),
    (20, |it| {
        let fault = Fault::BadSectors { place: it.place, sectors: it.random.pick(&[1, 8, 8, 128]) };
        Some(Event::Fault(fault, it.replica(), it.random.magnitude(1000, 30_000)))
    }),
    (20, |it| {
        let left_kib = it.random.pick(&[None, Some(0), Some(0), Some(100), Some(3000)]);
        let risk = if it.random.percent(40) { Some(it.random.pick(RISKS).to_owned()) } else { None };
        let target = if it.random.percent(50) { Target::All } else { it.target() };
        Some(Event::Fault(Fault::Fill { left_kib, risk }, target, it.random.between(10_000, 100_000)))
    }),
    (8, |it| {
        let disk = it.random.index(6);
        it.fault(Fault::ReplaceDisk { disk })
    }),
    (15, |it| {
        let disk = it.random.index(it.plan.cluster.log_dirs.checked_sub(2)? + 2);
        it.fault(Fault::DropDirectory { disk })
    }),
    (8, |it| {
        if it.random.percent(50) {
            it.fault(Fault::RestoreNode)
        } else {
            operation(Operation::Snapshot(Target::All))
        }
    }),
    (15, |it| {
        let fault = Fault::RestoreLog { place: it.place, is_stray: it.random.percent(50) };
        Some(Event::Fault(fault, it.replica(), it.random.magnitude(1000, 90_000)))
    }),
    (25, |it| {
        let damage = [
            Damage::ChangeByte,
            Damage::RemoveSegment,
            Damage::RemoveSegment,
            Damage::RemoveDerivedFiles,
            Damage::RemoveLog,
        ];
        let (damage, target) = (it.random.pick(&damage), it.replica());
        Some(Event::Fault(Fault::Damage(it.place, damage), target, 0))
    }),
    (5, |it| Some(Event::Fault(Fault::DeleteFiles(it.place), it.replica(), it.random.between(0, 10_000)))),
    (30, |it| {
        let fault = it.random.pick(&[Fault::StallStore, Fault::FailStore, Fault::FillStore]);
        if it.plan.cluster.is_tiered { it.fault(fault) } else { None }
    }),
    (50, |it| operation(Operation::RestartClient(it.client))),
    (35, |it| operation(Operation::Move(it.place))),
    (
        60,
        |it| if it.plan.cluster.log_dirs > 1 { operation(Operation::MoveDirectory(it.place)) } else { None },
    ),
    (10, |_| operation(Operation::CancelMoves)),
    (30, |_| operation(Operation::ElectPreferred)),
    (3, |_| operation(Operation::ElectUnclean)),
    (5, |it| operation(Operation::Drain(it.replica()))),
    (5, |_| operation(Operation::Rebalance)),
    (15, |it| {
        let (key, value) = settings::change_of_topic(it.random);
        operation(Operation::SetTopic { topic: it.topic(), key, value })
    }),
    (10, |it| {
        let (key, value) = settings::change_of_cluster(it.random);
        operation(Operation::SetCluster { key, value })
    }),
    (30, |it| operation(Operation::Trim { topic: it.topic(), percent: it.random.pick(&[30, 70, 100]) })),
    (15, |it| operation(Operation::Recreate(it.place))),
    (10, |it| operation(Operation::JumpClocks { hours: it.random.pick(&[2, 25, 200]) })),
];

fn operation(operation: Operation) -> Option<Event> {
    Some(Event::Operation(operation))
}

struct Incident<'a> {
    plan: &'a Plan,
    random: &'a mut Random,
    client: usize,
    place: Place,
    has_trigger: bool,
}

impl Incident<'_> {
    fn topic(&mut self) -> usize {
        match self.place {
            Place::Partition(topic, _) => topic,
            Place::CoordinatorOf(_) => self.random.index(self.plan.topics.len()),
        }
    }

    fn replica(&mut self) -> Target {
        if self.random.percent(55) {
            Target::Leader(self.place)
        } else {
            Target::Follower(self.place, self.random.index(2))
        }
    }

    fn target(&mut self) -> Target {
        match self.random.between(0, 19) {
            0..=2 if self.has_trigger => Target::Triggering,
            0..=9 => self.replica(),
            10..=12 => Target::Followers(self.place),
            13 => Target::InSync(self.place),
            14..=17 => Target::Controllers(self.random.pick(&[1, 1, 2])),
            18 => Target::Node(self.random.pick(&self.plan.cluster.nodes())),
            _ => Target::All,
        }
    }

    fn fault(&mut self, fault: Fault) -> Option<Event> {
        let duration_ms = if self.random.percent(25) {
            self.random.magnitude(1, 4000)
        } else {
            self.random.magnitude(4000, 60_000)
        };
        Some(Event::Fault(fault, self.target(), duration_ms))
    }
}

pub(super) fn draw(plan: &Plan, random: &mut Random) -> Vec<Step> {
    let mut kinds: Vec<Draw> =
        KINDS.iter().filter(|(percent, _)| random.percent(*percent)).map(|(_, draw)| *draw).collect();
    if kinds.len() < 3 {
        kinds.push(KINDS[0].1);
    }
    let mut incidents = Vec::new();
    let mut time_ms = 0;
    while time_ms < DURATION_MS {
        let incident = draw_incident(plan, &kinds, random);
        time_ms += incident
            .iter()
            .map(|step| step.after_ms + if step.trigger.is_some() { 8000 } else { 0 })
            .sum::<u64>();
        incidents.push(incident);
    }
    add_rare_event(plan, &mut incidents, random);
    incidents.concat()
}

fn draw_incident(plan: &Plan, kinds: &[Draw], random: &mut Random) -> Vec<Step> {
    let index = random.index(plan.clients.len());
    let client = &plan.clients[index];
    let is_coordinated = client.role.apis().len() > 1 || matches!(client.role, Role::Member { .. });
    let place = if is_coordinated && random.percent(60) {
        Place::CoordinatorOf(index)
    } else {
        Place::Partition(client.topic, random.index(plan.topics[client.topic].partitions.len()))
    };
    let mut incident = Incident { plan, random, client: index, place, has_trigger: false };
    let mut steps = Vec::new();
    let length = incident.random.pick(&[1, 2, 3, 4, 8]);
    for _ in 0..4 * length {
        let random = &mut *incident.random;
        let trigger = match random.between(0, 19) {
            0..=4 => Some(Trigger::Request { client: index, api: random.pick(client.role.apis()) as i16 }),
            5 => Some(Trigger::Log(random.pick(LOG_TRIGGERS).to_owned())),
            6..=12 if steps.is_empty() => Some(Trigger::Recovery),
            _ => None,
        };
        let after_ms = match random.between(0, 2) {
            _ if steps.is_empty() => random.between(5000, 40_000),
            0 => random.magnitude(0, 200),
            _ => random.magnitude(200, 16_000),
        };
        incident.has_trigger |= trigger.as_ref().is_some_and(|trigger| *trigger != Trigger::Recovery);
        let draw = incident.random.pick(kinds);
        steps.extend(draw(&mut incident).map(|event| Step { after_ms, trigger, event }));
        if steps.len() == length {
            break;
        }
    }
    let power_loss = power_loss_after_failed_sync(&steps, random);
    steps.extend(power_loss);
    steps
}

/// What a failed sync has left only in the page cache shows when the machine next loses power.
fn power_loss_after_failed_sync(steps: &[Step], random: &mut Random) -> Option<Step> {
    let target = steps.iter().find_map(|step| match step.event {
        Event::Fault(Fault::FailSyncs { .. }, target, _) => Some(target),
        _ => None,
    })?;
    // The loss of dirty pages may excuse that of others, so most machines sync first.
    let fault = if random.percent(80) { Fault::Reboot } else { Fault::PowerLoss(Survival::Nothing) };
    let event = Event::Fault(fault, target, random.magnitude(1000, 20_000));
    Some(Step { after_ms: random.between(1000, 20_000), trigger: Some(Trigger::Recovery), event })
}

/// Adds at most one of the events that a cluster rarely sees, with the steps that it needs before and after.
fn add_rare_event(plan: &Plan, incidents: &mut [Vec<Step>], random: &mut Random) {
    let cluster = &plan.cluster;
    let nodes = cluster.nodes();
    let (count, middle) = (incidents.len(), incidents.len() * 2 / 3);
    let mut add = |index: usize, event| {
        incidents[index.min(count - 1)].push(Step { after_ms: 3000, trigger: None, event })
    };
    match random.between(0, 9) {
        4..=9 if cluster.quorum != Quorum::Static && cluster.controllers > 1 && random.percent(70) => {
            let node =
                if random.percent(70) { 1 } else { random.between(1, cluster.controllers as u64) as usize };
            let returns_after_ms = if random.percent(40) { Some(random.between(0, 60_000)) } else { None };
            add(random.index(count), Event::Operation(Operation::RemoveVoter { node, returns_after_ms }));
        }
        0 if cluster.has_elr() && cluster.brokers.len() > 1 => {
            let steps = restore_of_stale_broker(plan, random);
            incidents[middle].extend(steps);
        }
        0..=2 => {
            let (first, spread) = (random.index(middle.max(1)), random.pick(&[1, 2, 3]));
            for node in &nodes {
                add(
                    middle.min(first + random.index(spread)),
                    Event::Operation(Operation::Snapshot(Target::Node(*node))),
                );
            }
            add(middle, restore(plan, 30_000, random));
        }
        3..=8 if cluster.is_tiered || random.percent(20) => {
            let (of_brokers, of_controllers) =
                random.pick(&[(true, true), (true, true), (true, false), (false, true)]);
            add(middle, Event::Disaster(Disaster::LoseDisks { of_brokers, of_controllers }));
            for topic in (0..plan.topics.len()).filter(|_| random.percent(50)) {
                add(middle, Event::Operation(Operation::Move(Place::Partition(topic, 0))));
            }
            if random.percent(40) {
                add(middle + 1, Event::Operation(Operation::ReturnDisk(random.pick(&cluster.brokers))));
            }
        }
        _ => {}
    }
}

fn restore(plan: &Plan, delay_ms: u64, random: &mut Random) -> Event {
    Event::Disaster(Disaster::Restore {
        late: random.pick(&plan.cluster.nodes()),
        delay_ms: random.pick(&[0, delay_ms]),
        is_in_place: random.percent(50),
    })
}

/// Takes one broker's snapshot while it is cut off, and the others' once it has truncated its logs and is in sync.
fn restore_of_stale_broker(plan: &Plan, random: &mut Random) -> Vec<Step> {
    let stale = random.pick(&plan.cluster.brokers);
    let isolate = Fault::Isolate { inbound: true, outbound: true, from_clients: false };
    let snapshot = |node| Event::Operation(Operation::Snapshot(Target::Node(node)));
    let after_recovery = |after_ms, event| Step { after_ms, trigger: Some(Trigger::Recovery), event };
    let mut steps = vec![
        after_recovery(3000, Event::Fault(isolate, Target::Node(stale), 45_000)),
        Step { after_ms: 40_000, trigger: None, event: snapshot(stale) },
    ];
    let others = plan.cluster.nodes().into_iter().filter(|node| *node != stale);
    steps.extend(others.map(|node| after_recovery(1000, snapshot(node))));
    // Recovery awaits the current snapshots for 25 s.
    steps.push(after_recovery(1000, restore(plan, 15_000, random)));
    steps
}
