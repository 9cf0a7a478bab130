//! Generates a sequence from a seed. Each seed enables a random subset of the features, so that they interact
//! often and a bug in one feature does not mask bugs in others.

use std::collections::BTreeSet;

use tiered::Mode;

use super::Operation::{self, *};
use super::{
    AMPLE_BALLAST_BYTES, AfterRemoval, Batch, Cleanup, ObjectDamage, Retention, Sequence, Setup, Shutdown,
    StoreState, Tiering, Work,
};
use crate::model::random::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Feature {
    Always,
    Transactions,
    Elections,
    Deletion,
    Compaction,
    Tiered,
    StoreFaults,
    Moves,
    Restarts,
    Damage,
    FullDisk,
    LostDisk,
    Recovery,
}

/// The percentage of seeds that have each feature.
const FEATURES: [(Feature, usize); 13] = [
    (Feature::Always, 100),
    (Feature::Transactions, 60),
    (Feature::Elections, 50),
    (Feature::Deletion, 40),
    (Feature::Compaction, 50),
    (Feature::Tiered, 35),
    (Feature::StoreFaults, 50),
    (Feature::Moves, 35),
    (Feature::Restarts, 40),
    (Feature::Damage, 40),
    (Feature::FullDisk, 25),
    (Feature::LostDisk, 20),
    (Feature::Recovery, 30),
];

/// An operation that the generator can pick: the feature that enables it, its relative probability, and a function
/// that builds it with random arguments.
type Choice = (Feature, usize, fn(&mut Draw) -> Operation);

const CHOICES: &[Choice] = &[
    (Feature::Always, 60, |d| Produce(d.batch())),
    (Feature::Always, 4, |d| Retry { producer: 1 + d.random.below(3) }),
    (Feature::Always, 5, |d| Consume { node: d.node(), max_bytes: d.max_bytes() }),
    (Feature::Always, 6, |d| Fetch { node: d.node(), max_bytes: d.max_bytes() }),
    (Feature::Always, 3, |_| CatchUp),
    (Feature::Always, 2, |d| Checkpoint { node: d.node() }),
    (Feature::Transactions, 10, |d| EndTransaction { producer: 2 + d.random.below(2) }),
    (Feature::Elections, 6, |d| Elect { node: d.node() }),
    (Feature::Elections, 3, |d| ShrinkIsr { node: d.node() }),
    (Feature::Deletion, 3, |d| SetRetention(d.retention())),
    (Feature::Deletion, 5, |d| ApplyRetention { node: d.node() }),
    (Feature::Deletion, 3, |d| Wait { is_long: d.random.chance(20) }),
    (Feature::Deletion, 3, |d| DeleteRecords { percent: d.random.pick(&[10, 30, 50, 80, 100]) }),
    (Feature::Deletion, 1, |d| DeleteOldestSegment { node: d.node() }),
    (Feature::Compaction, 16, |d| Compact { node: d.compacting_node(), steps: d.steps(25, 2) }),
    (Feature::Compaction, 2, |d| d.resume(Work::Compaction, 3)),
    (Feature::Compaction, 7, |_| Wait { is_long: true }),
    (Feature::Compaction, 1, |d| {
        SetCleanup(d.random.pick(&[Cleanup::Delete, Cleanup::Compact, Cleanup::Both]))
    }),
    (Feature::Tiered, 16, |d| Tier {
        node: d.node(),
        is_short_of_space: d.random.chance(15),
        steps: d.steps(40, 14),
    }),
    (Feature::Tiered, 2, |d| d.resume(Work::Upload, 6)),
    (Feature::Tiered, 2, |d| SetTiering(d.tiering(&[Mode::Copy, Mode::Copy, Mode::ReadOnly, Mode::Delete]))),
    (Feature::StoreFaults, 2, |d| {
        SetStore(d.random.pick(&[StoreState::Unreachable, StoreState::Unmounted, StoreState::Full]))
    }),
    (Feature::StoreFaults, 3, |_| SetStore(StoreState::Working)),
    (Feature::StoreFaults, 2, |d| DamageObject {
        choice: d.random.below(100),
        how: d.random.pick(&[ObjectDamage::Flipped, ObjectDamage::Emptied, ObjectDamage::Removed]),
    }),
    (Feature::Moves, 6, |d| Move { node: d.node(), steps: d.steps(75, 4) }),
    (Feature::Moves, 2, |d| d.resume(Work::Move, 3)),
    (Feature::Moves, 1, |d| CancelMove { node: d.node() }),
    (Feature::Restarts, 5, |d| Stop { node: d.node(), how: d.shutdown(), restarts: d.random.chance(75) }),
    (Feature::Restarts, 2, |d| CrashAfter { node: d.node(), changes: d.random.below(30), how: d.shutdown() }),
    (Feature::Restarts, 8, |d| Start { node: d.node() }),
    (Feature::Restarts, 2, |d| Repair { node: d.node(), pauses: false }),
    (Feature::Restarts, 2, |d| DropDamaged { node: d.node(), force: false }),
    (Feature::Damage, 4, |d| CorruptBatch {
        node: d.node(),
        choice: d.random.below(100),
        zeroes: d.random.chance(30),
    }),
    (Feature::Damage, 1, |d| RemoveDerivedFile { node: d.node(), choice: d.random.below(100) }),
    (Feature::Damage, 5, |d| Scrub { node: d.node() }),
    (Feature::Damage, 5, |d| Repair { node: d.node(), pauses: d.random.chance(40) }),
    (Feature::Damage, 2, |d| d.resume(Work::Repair, 1)),
    (Feature::Damage, 2, |d| DropDamaged { node: d.node(), force: d.random.chance(20) }),
    (Feature::FullDisk, 4, |d| FillDisk {
        node: d.node(),
        free_bytes: d.random.pick(&[Some(0), Some(0), Some(100), Some(1000), None]),
    }),
    (Feature::FullDisk, 2, |d| FreeDisk { node: d.node() }),
    (Feature::FullDisk, 3, |d| Compact { node: d.node(), steps: d.steps(30, 3) }),
    (Feature::FullDisk, 2, |d| ApplyRetention { node: d.node() }),
    (Feature::FullDisk, 4, |d| CommitOffsets { node: d.node() }),
    (Feature::FullDisk, 3, |d| ProduceToNeighbor { node: d.node(), kib: d.random.pick(&[64, 512, 1024]) }),
    (Feature::LostDisk, 3, |d| RemoveDisk { node: d.node() }),
    (Feature::LostDisk, 3, |d| ReturnDisk { node: d.node() }),
    (Feature::Recovery, 3, |d| RemoveSegments {
        node: d.node(),
        first: d.random.pick(&[0, 0, 1, 2, 5]),
        count: d.random.pick(&[1, 1, 2, 100]),
        then: d.random.pick(&[AfterRemoval::Restore, AfterRemoval::Confirm, AfterRemoval::Restart]),
    }),
    (Feature::Recovery, 2, |d| Repair { node: d.node(), pauses: false }),
    (Feature::Recovery, 2, |d| AdoptStrays { as_new_topic: d.random.chance(50) }),
    (Feature::Recovery, 2, |d| ImportFromKafka { node: d.node() }),
];

pub(crate) fn generate(seed: u64) -> Sequence {
    let mut draw = Draw::new(seed);
    let ballasts = [0, 258 << 10, AMPLE_BALLAST_BYTES, AMPLE_BALLAST_BYTES];
    let setup = Setup {
        replicas: draw.random.pick(&[1, 1, 2, 2, 3]),
        segment_bytes: draw.value_bytes as u64 * 3 + draw.random.pick(&[150, 300, 900]),
        ballast_bytes: if draw.has(Feature::FullDisk) { draw.random.pick(&ballasts) } else { 0 },
        shares_disk: draw.has(Feature::FullDisk) && draw.random.chance(50),
        has_small_steps: !seed.is_multiple_of(3),
    };

    let mut operations = Vec::new();
    if draw.has(Feature::Compaction) {
        operations.push(SetCleanup(draw.random.pick(&[Cleanup::Compact, Cleanup::Compact, Cleanup::Both])));
    } else if draw.has(Feature::Tiered) {
        operations.push(SetTiering(draw.tiering(&[Mode::Copy])));
    }
    let choices: Vec<&Choice> = CHOICES.iter().filter(|(feature, ..)| draw.has(*feature)).collect();
    let mut weighted = Vec::new();
    for (feature, weight, make) in choices {
        let emphasis = if *feature == Feature::Always { 1 } else { draw.random.pick(&[1, 1, 2, 3]) };
        weighted.extend(std::iter::repeat_n(*make, weight * emphasis));
    }
    for _ in 0..30 + draw.random.below(70) {
        let make = draw.random.pick(&weighted);
        operations.push(make(&mut draw));
    }

    // Switch from compaction to tiering halfway through. Kafka forbids enabling both at once, but allows tiering on a
    // topic that used to be compacted.
    if draw.has(Feature::Compaction) && draw.has(Feature::Tiered) {
        let switch = [SetCleanup(Cleanup::Delete), SetTiering(draw.tiering(&[Mode::Copy]))];
        let middle = operations.len() / 2;
        operations.splice(middle..middle, switch);
    }
    Sequence { setup, operations }
}

/// The names of all operations that can be drawn.
pub(crate) fn operation_names() -> BTreeSet<String> {
    CHOICES.iter().map(|(.., make)| make(&mut Draw::new(0)).name()).collect()
}

/// The generator's state: its random source, and the parameters that are fixed for a whole sequence.
struct Draw {
    random: Random,
    features: Vec<Feature>,
    /// The node that most operations go to.
    focus: usize,
    /// Whether only the `focus` node runs compaction, so that the replicas' logs differ widely.
    only_focus_compacts: bool,
    keys: usize,
    value_bytes: usize,
}

impl Draw {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let drawn = FEATURES.iter().filter(|(_, percent)| random.chance(*percent));
        let mut features: Vec<_> = drawn.map(|(feature, _)| *feature).collect();
        if !features.contains(&Feature::Tiered) {
            features.retain(|feature| *feature != Feature::StoreFaults);
        }
        // Use larger record values in full-disk runs. A saturated (full) log directory frees space only in steps of 4
        // KiB or more, which a log of tiny records would rarely reach.
        let sizes: &[usize] =
            if features.contains(&Feature::FullDisk) { &[8, 400, 400] } else { &[8, 8, 60] };
        Self {
            focus: random.below(3),
            only_focus_compacts: Random::new(!seed).chance(50),
            keys: random.pick(&[3, 6, 12, 24]),
            value_bytes: random.pick(sizes),
            features,
            random,
        }
    }

    fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    fn node(&mut self) -> usize {
        if self.random.chance(50) { self.focus } else { self.random.below(3) }
    }

    fn compacting_node(&mut self) -> usize {
        let node = self.node();
        if self.only_focus_compacts { self.focus } else { node }
    }

    fn max_bytes(&mut self) -> usize {
        self.random.pick(&[1, 300, 10_000])
    }

    fn steps(&mut self, pausing_percent: usize, steps_max: usize) -> Option<usize> {
        self.random.chance(pausing_percent).then(|| 1 + self.random.below(steps_max))
    }

    fn resume(&mut self, work: Work, steps_max: usize) -> Operation {
        Resume { node: self.node(), work, steps: self.steps(50, steps_max) }
    }

    fn batch(&mut self) -> Batch {
        let producers = if self.has(Feature::Transactions) { 4 } else { 2 };
        let acks_all_percent = if self.has(Feature::Elections) { 70 } else { 90 };
        Batch {
            producer: self.random.below(producers),
            key: self.random.below(self.keys) as u8,
            count: self.random.pick(&[1, 1, 2, 3]),
            value_bytes: self.random.chance(75).then_some(self.value_bytes),
            commits: self.random.chance(50),
            acks_all: self.random.chance(acks_all_percent),
        }
    }

    fn retention(&mut self) -> Retention {
        let bytes = (self.value_bytes as u64 + 80) * self.random.pick(&[2, 8, 20]);
        self.random.pick(&[Retention::Forever, Retention::Minutes(15), Retention::Bytes(bytes)])
    }

    fn tiering(&mut self, modes: &[Mode]) -> Tiering {
        Tiering { mode: self.random.pick(modes), local_bytes: self.random.pick(&[Some(0), Some(600), None]) }
    }

    fn shutdown(&mut self) -> Shutdown {
        let power_loss = Shutdown::PowerLoss(self.random.next() as u8);
        self.random.pick(&[Shutdown::Clean, Shutdown::Kill, power_loss, power_loss])
    }
}
