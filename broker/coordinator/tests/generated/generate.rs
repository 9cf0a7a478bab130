//! Generates a random test plan from a seed.
//!
//! Each seed enables a random subset of the event kinds and gives them random weights (swarm testing). If every run
//! mixed all kinds evenly, disruptive events would keep the group from reaching states that take many steps to set
//! up.

use coordinator::share::{AcknowledgeType, DeliveryLimits};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::plan::{
    Component, Coordinator, Event, Health, MemberSetup, PeriodicCommit, Plan, Protocol, Setup,
};
use super::topics::NAMES;

/// A kind of event, as its relative probability and a function that generates a random event of that kind.
type Kind = (u32, fn(&mut Dice) -> Event);

const ALWAYS: &[Kind] = &[
    (8, |dice| Event::Step(dice.member())),
    (2, |dice| Event::Rounds(dice.pick(&[1, 1, 2, 3, 5, 12]))),
    (2, |dice| Event::Wait(dice.pick(&[10, 400, 1_000, 3_000, 6_000, 11_000, 40_000]))),
];

const COMMON: &[Kind] = &[
    (1, |dice| Event::Mute(dice.member(), dice.random.random_bool(0.6))),
    (1, |dice| Event::Disconnect(dice.member())),
    (1, |dice| Event::Crash(dice.member())),
    (1, |dice| Event::Leave(dice.member())),
    (1, |_| Event::AllLeave),
    (1, |dice| Event::Subscribe(dice.member(), dice.topic_set())),
    (1, |dice| Event::CreateOrGrowTopic(dice.topic(), dice.random.random_range(1..4))),
    (1, |dice| Event::DeleteTopic(dice.topic())),
    (1, |_| Event::DeleteGroup),
    (1, |dice| Event::DeleteOffsets { topic: dice.topic() }),
    (1, |dice| Event::AlterOffsets { topic: dice.topic(), percent: dice.pick(&[0, 30, 100]) }),
    (2, |_| Event::OtherGroupCommits),
    (2, |dice| Event::Set(dice.component(), dice.pick(&[Health::Slow, Health::Slow, Health::Healthy]))),
    (1, |dice| Event::Set(dice.component(), dice.pick(&[Health::Failing, Health::Healthy]))),
    (2, |dice| Event::FailSome(Component::GroupLog, dice.pick(&[0b01, 0b10, 0b101, 0b110]))),
    (1, |dice| Event::Set(dice.component(), Health::Lagging(dice.pick(&[500, 2_000, 3_000])))),
    (1, |dice| Event::Fail(dice.component())),
    (1, |dice| Event::Failover { coordinator: dice.coordinator(), surviving: dice.pick(&[0, 1, 9]) }),
    (1, |dice| match dice.random.random_bool(0.3) {
        true => Event::Stop { coordinator: dice.coordinator(), surviving: dice.pick(&[0, 1, 9]) },
        false => Event::Start(dice.coordinator()),
    }),
    (1, |_| Event::CompactGroupLog),
];

const OFFSETS: &[Kind] = &[
    (4, |dice| Event::Commit(dice.member())),
    (4, |dice| match dice.random.random_bool(0.6) {
        true => Event::CommitInTransaction(dice.member()),
        false => Event::EndTransaction { member: dice.member(), commits: dice.random.random_bool(0.8) },
    }),
    (1, |_| Event::FetchOffsets),
];

const SHARE_ALWAYS: &[Kind] = &[
    (3, Dice::produce),
    (1, |dice| Event::ChangeLeaders { topic: dice.topic() }),
    (4, |dice| Event::ShareFetch {
        member: dice.member(),
        records_max: dice.size(dice.batch_records_max),
        is_limit_strict: dice.random.random_bool(dice.strict_chance),
    }),
    (3, |dice| Event::Acknowledge(dice.member(), AcknowledgeType::Accept, dice.pick(&[1, 100]))),
];

const SHARE: &[Kind] = &[
    (2, |dice| {
        let kind = dice.pick(&[AcknowledgeType::Release, AcknowledgeType::Reject, AcknowledgeType::Renew]);
        Event::Acknowledge(dice.member(), kind, dice.pick(&[1, 100]))
    }),
    (1, |dice| Event::DeleteRecords { topic: dice.topic(), count: dice.size(100) }),
];

struct Dice {
    random: StdRng,
    members: usize,
    topics: usize,
    has_shares: bool,
    batch_records_max: i64,
    poison_chance: f64,
    strict_chance: f64,
}

pub(super) fn plan(seed: u64) -> Plan {
    let mut random = StdRng::seed_from_u64(seed);
    let mut dice = Dice {
        members: random.random_range(1..=4),
        topics: random.random_range(0..=NAMES.len()).max(1),
        has_shares: false,
        batch_records_max: 0,
        strict_chance: f64::from(random.random_range(0..3)) / 2.0,
        poison_chance: if random.random_bool(0.2) { 0.3 } else { 0.0 },
        random,
    };
    let setup = dice.setup();
    let share_members = setup.members.iter().filter(|member| member.protocol == Protocol::Share).count();
    dice.has_shares = share_members > 0;
    dice.batch_records_max = dice.pick(&[3, setup.limits.in_flight_max, 8 * setup.limits.in_flight_max]);

    let mut kinds = ALWAYS.to_vec();
    let mut optional = COMMON.to_vec();
    if share_members < dice.members {
        optional.extend(OFFSETS);
    }
    if dice.has_shares {
        kinds.extend(SHARE_ALWAYS);
        optional.extend(SHARE);
    }
    kinds.extend(optional.into_iter().filter(|_| dice.random.random_bool(0.55)));
    kinds.push((2, |dice| Event::Complete(dice.component())));
    let weighted: Vec<_> = kinds
        .into_iter()
        .flat_map(|(weight, draw)| vec![draw; (weight * dice.pick(&[1, 2, 4])) as usize])
        .collect();

    let length = dice.random.random_range(10..150);
    let mut events = Vec::new();
    while events.len() < length {
        let event = dice.pick(&weighted)(&mut dice);
        events.extend(dice.in_context(event));
    }
    // Bursts of share state writes are slow to run, so a plan has at most one.
    if dice.has_shares && dice.random.random_bool(0.1) {
        let writes = if dice.random.random_bool(0.05) { 40_000 } else { dice.size(1_200) as usize };
        events.insert(dice.random.random_range(0..length), Event::OtherGroupAcknowledges(writes));
    }
    Plan { setup, events }
}

impl Dice {
    fn setup(&mut self) -> Setup {
        use Protocol::{Classic, Consumer, Pattern, Share, Streams};

        let version = self.random.random_range(0..=3);
        let classic = Classic(version, version);
        // A subscription whose fields may not match its claimed version. Only a classic group tolerates that.
        let irregular = Classic(self.random.random_range(0..=3), self.random.random_range(0..=3));
        let protocols: &[&[Protocol]] = &[
            &[classic, irregular],
            &[Consumer],
            &[Consumer, Consumer, Pattern],
            &[classic, Consumer],
            &[Streams],
            &[Share],
            &[Share],
            &[Share],
            &[classic, Consumer, Streams, Share],
        ];
        let protocols = self.pick(protocols);

        let count = self.members;
        let member = |_| MemberSetup {
            protocol: self.pick(protocols),
            is_static: self.random.random_bool(0.25),
            topics: self.topic_set(),
            repeats_fields: self.random.random_bool(0.3),
            periodic_commit: self.pick(&[
                PeriodicCommit::Never,
                PeriodicCommit::Plain,
                PeriodicCommit::InTransaction,
            ]),
        };
        Setup {
            members: (0..count).map(member).collect(),
            partitions: [(); 3].map(|()| self.pick(&[1, 1, 2, 3])),
            delays_assignments: self.random.random_bool(0.5),
            offsets_retention_ms: self.pick(&[30_000, 604_800_000, 604_800_000]),
            limits: DeliveryLimits {
                deliveries_max: self.pick(&[3, 5]),
                in_flight_max: self.pick(&[4, 10, 50]),
                lock_ms: 4_000,
            },
            has_dead_letter_queue: self.random.random_bool(0.2),
            group_log: self.pick(&[Health::Healthy, Health::Healthy, Health::Lagging(2_000)]),
        }
    }

    /// Adds realistic events around `event`: operators often stop an application before changing its group, and
    /// recreate a deleted topic.
    fn in_context(&mut self, event: Event) -> Vec<Event> {
        match event {
            _ if self.random.random_bool(0.5) => vec![event],
            Event::DeleteGroup | Event::DeleteOffsets { .. } | Event::AlterOffsets { .. } => {
                vec![Event::AllLeave, event]
            }
            Event::DeleteTopic(topic) => vec![event, Event::CreateOrGrowTopic(topic, self.pick(&[1, 2, 3]))],
            _ => vec![event],
        }
    }

    fn produce(&mut self) -> Event {
        let records = self.size(self.batch_records_max);
        let is_poisoned = self.random.random_bool(self.poison_chance);
        Event::Produce {
            topic: self.topic(),
            partition: self.pick(&[0, 0, 1, 2]),
            records,
            gap: self.pick(&[0, 0, 0, 2]),
            poison: is_poisoned.then(|| self.random.random_range(0..records)),
        }
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.random_range(0..choices.len())]
    }

    /// Returns a random size from 1 to `max`, biased towards small values.
    fn size(&mut self, max: i64) -> i64 {
        let limit = (max >> self.pick(&[0, 0, 2, 4, 6])).max(1);
        self.random.random_range(1..=limit)
    }

    fn member(&mut self) -> usize {
        self.random.random_range(0..self.members)
    }

    fn topic(&mut self) -> usize {
        self.random.random_range(0..self.topics)
    }

    fn topic_set(&mut self) -> u8 {
        self.random.random_range(1..1 << self.topics)
    }

    fn component(&mut self) -> Component {
        match self.has_shares {
            true => self.pick(&[Component::GroupLog, Component::ShareLog, Component::Persister]),
            false => Component::GroupLog,
        }
    }

    fn coordinator(&mut self) -> Coordinator {
        if self.has_shares && self.random.random_bool(0.5) { Coordinator::Share } else { Coordinator::Group }
    }
}
