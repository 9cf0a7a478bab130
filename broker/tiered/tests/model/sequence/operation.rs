//! The operations. Each is valid in every state, and does nothing where it does not apply, so that any part of
//! a sequence is a sequence. A node is an index modulo the number of replicas.

use tiered::Mode;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    // Clients.
    Produce(Batch),
    /// Ends the producer's transaction in the way that was drawn when it began.
    EndTransaction {
        producer: usize,
    },
    /// Sends the producer's last batch again.
    Retry {
        producer: usize,
    },
    /// Reads all records of a replica at both isolation levels.
    Consume {
        node: usize,
        max_bytes: usize,
    },
    /// Commits an offset to an internal topic. A saturated directory gets commits until it refuses one.
    CommitOffsets {
        node: usize,
    },
    /// Produces to another topic, in the node's other log directory, if its disk is nearly full.
    ProduceToNeighbor {
        node: usize,
        kib: usize,
    },

    // Replication.
    Fetch {
        node: usize,
        max_bytes: usize,
    },
    /// All followers fetch until they have the whole log.
    CatchUp,
    Elect {
        node: usize,
    },
    ShrinkIsr {
        node: usize,
    },

    // Time and settings.
    /// A long wait exceeds `delete.retention.ms`.
    Wait {
        is_long: bool,
    },
    SetCleanup(Cleanup),
    SetRetention(Retention),
    SetTiering(Tiering),

    // Background work. If `steps` is set, the work pauses after that many steps until it is resumed.
    Checkpoint {
        node: usize,
    },
    ApplyRetention {
        node: usize,
    },
    Scrub {
        node: usize,
    },
    Compact {
        node: usize,
        steps: Option<usize>,
    },
    Move {
        node: usize,
        steps: Option<usize>,
    },
    CancelMove {
        node: usize,
    },
    /// A round of uploads, offloading and remote deletion.
    Tier {
        node: usize,
        is_short_of_space: bool,
        steps: Option<usize>,
    },
    /// With `pauses`, the first patch is fetched but not installed.
    Repair {
        node: usize,
        pauses: bool,
    },
    Resume {
        node: usize,
        work: Work,
        steps: Option<usize>,
    },

    // Faults. `choice` selects the batch, file or object.
    Stop {
        node: usize,
        how: Shutdown,
        restarts: bool,
    },
    Start {
        node: usize,
    },
    /// Crashes the node after a given number of filesystem changes, in the middle of whichever operation is
    /// running.
    CrashAfter {
        node: usize,
        changes: usize,
        how: Shutdown,
    },
    CorruptBatch {
        node: usize,
        choice: usize,
        zeroes: bool,
    },
    /// Removes an index, a snapshot or a checkpoint while the node is stopped.
    RemoveDerivedFile {
        node: usize,
        choice: usize,
    },
    /// Fills the disk until the given number of bytes is free. `None` exhausts its inodes instead.
    FillDisk {
        node: usize,
        free_bytes: Option<u64>,
    },
    FreeDisk {
        node: usize,
    },
    /// Restarts the node without the log directory that holds the replica.
    RemoveDisk {
        node: usize,
    },
    ReturnDisk {
        node: usize,
    },
    SetStore(StoreState),
    DamageObject {
        choice: usize,
        how: ObjectDamage,
    },

    // The operator.
    DeleteRecords {
        percent: usize,
    },
    /// Deletes the oldest segment ahead of retention, as a filling disk does.
    DeleteOldestSegment {
        node: usize,
    },
    DropDamaged {
        node: usize,
        force: bool,
    },
    /// Removes segment files under the running node.
    RemoveSegments {
        node: usize,
        first: usize,
        count: usize,
        then: AfterRemoval,
    },
    /// The metadata is lost, and the logs are adopted again: under a new topic id with `--as`.
    AdoptStrays {
        as_new_topic: bool,
    },
    /// The replica's files become those that an Apache Kafka follower would have written.
    ImportFromKafka {
        node: usize,
    },
}

impl Operation {
    /// The variant's name.
    pub(crate) fn name(&self) -> String {
        let mut name = format!("{self:?}");
        name.truncate(name.find([' ', '(']).unwrap_or(name.len()));
        name
    }
}

/// Records with consecutive keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Batch {
    /// 0 is a plain producer, 1 an idempotent one, and the others are transactional.
    pub(crate) producer: usize,
    pub(crate) key: u8,
    pub(crate) count: u8,
    /// `None` for tombstones.
    pub(crate) value_bytes: Option<usize>,
    /// The outcome of the transaction, if this batch begins one.
    pub(crate) commits: bool,
    /// Whether the in-sync followers fetch it at once.
    pub(crate) acks_all: bool,
}

/// `cleanup.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cleanup {
    Delete,
    Compact,
    Both,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retention {
    Forever,
    Minutes(i64),
    Bytes(u64),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tiering {
    pub(crate) mode: Mode,
    pub(crate) local_bytes: Option<u64>,
}

/// Background work that can be paused and resumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Work {
    Move,
    Compaction,
    Upload,
    Repair,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shutdown {
    Clean,
    Kill,
    /// A power loss, with the seed that selects which unsynced blocks survive.
    PowerLoss(u8),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreState {
    Working,
    /// The store's path does not exist.
    Unreachable,
    /// The store's path is an empty directory.
    Unmounted,
    /// The store accepts only very small objects.
    Full,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum ObjectDamage {
    Flipped,
    Emptied,
    Removed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AfterRemoval {
    Restore,
    Confirm,
    Restart,
}
