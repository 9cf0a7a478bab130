//! The operations of the model test. An operation that does not apply is a no-op, so any subset of a sequence is
//! still valid. Node indexes are taken modulo the number of replicas.

use tiered::Mode;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    // Client operations.
    Produce(Batch),
    /// Commits or aborts the producer's transaction, as chosen by `Batch::commits` when it began.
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
    /// Commits an offset to an internal topic. If the directory is saturated, keeps committing until a commit is
    /// rejected.
    CommitOffsets {
        node: usize,
    },
    /// Produces to another topic in the node's other log directory, to compete for disk space. Does nothing unless
    /// `FillDisk` has limited the node's free space.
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
    /// Advances the clock, by more than `delete.retention.ms` if `is_long`.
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
    /// Repairs the node's log. With `pauses`, stops after fetching the first replacement batches, before writing
    /// them to the log.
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

    // Operator actions.
    DeleteRecords {
        percent: usize,
    },
    /// Deletes the oldest segment before retention would, as the broker does when a disk is filling up.
    DeleteOldestSegment {
        node: usize,
    },
    DropDamaged {
        node: usize,
        force: bool,
    },
    /// Deletes segment files from the disk while the node is running.
    RemoveSegments {
        node: usize,
        first: usize,
        count: usize,
        then: AfterRemoval,
    },
    /// Simulates losing the cluster metadata and re-adopting the logs, under a new topic id if `as_new_topic`.
    AdoptStrays {
        as_new_topic: bool,
    },
    /// Rewrites the replica's files to look as if an Apache Kafka follower had written them.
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

/// A batch to produce. It has `count` records with consecutive keys, starting at `key`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Batch {
    /// 0 is a plain producer, 1 an idempotent one, and the others are transactional.
    pub(crate) producer: usize,
    pub(crate) key: u8,
    pub(crate) count: u8,
    /// The size of each record's value, or `None` to produce tombstones.
    pub(crate) value_bytes: Option<usize>,
    /// The outcome of the transaction, if this batch begins one.
    pub(crate) commits: bool,
    /// Whether the in-sync followers fetch the batch at once.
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
