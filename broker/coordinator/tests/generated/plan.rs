//! The test plan for one simulation run. Removing any events from a plan leaves a valid plan, so failing plans can be
//! minimized that way.

use coordinator::journal::Millis;
use coordinator::share::{AcknowledgeType, DeliveryLimits};

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) setup: Setup,
    pub(super) events: Vec<Event>,
}

#[derive(Clone, Debug)]
pub(super) struct Setup {
    pub(super) members: Vec<MemberSetup>,
    /// The partition count of each topic.
    pub(super) partitions: [i32; 3],
    /// Whether the initial rebalance delay and the assignment intervals are on, as they are by default.
    pub(super) delays_assignments: bool,
    pub(super) offsets_retention_ms: Millis,
    pub(super) limits: DeliveryLimits,
    pub(super) has_dead_letter_queue: bool,
    /// The health of the group coordinator's log at the start.
    pub(super) group_log: Health,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct MemberSetup {
    pub(super) protocol: Protocol,
    pub(super) is_static: bool,
    pub(super) topics: TopicSet,
    /// Whether its heartbeats repeat the fields that have not changed.
    pub(super) repeats_fields: bool,
    pub(super) periodic_commit: PeriodicCommit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    /// The classic protocol, with the version that the subscription claims and the version that it is encoded in.
    Classic(i16, i16),
    Consumer,
    /// The consumer protocol, with a regular expression.
    Pattern,
    Share,
    Streams,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeriodicCommit {
    Never,
    Plain,
    InTransaction,
}

/// A set of topics, as a bit mask indexed by topic number.
pub(super) type TopicSet = u8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Coordinator {
    Group,
    Share,
}

/// A dependency of the coordinators that the test can slow down or fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Component {
    GroupLog,
    ShareLog,
    /// The responses of the share coordinator.
    Persister,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Health {
    /// Every operation succeeds immediately.
    #[default]
    Healthy,
    /// Operations stay pending until an [`Event::Complete`] or [`Event::Fail`].
    Slow,
    /// Simulates a log that other clients keep constantly busy, where each round of appends takes the given time.
    /// This setting has no effect on the persister.
    Lagging(Millis),
    /// A log refuses every write, and the persister loses every response.
    Failing,
}

/// One step of a test plan. Members and topics are identified by their indexes.
#[derive(Clone, Debug)]
pub(super) enum Event {
    Wait(Millis),
    /// Runs this many one-second rounds. In each, every member sends its next request and its periodic commit.
    Rounds(usize),

    /// A member sends its next request, and starts first if it is not running. Between its steps it is
    /// paused.
    Step(usize),
    /// Stops (`true`) or resumes (`false`) a member's heartbeats. A muted member can still commit and fetch.
    Mute(usize, bool),
    /// A member's connection closes, and the response that it waits for is lost.
    Disconnect(usize),
    Crash(usize),
    Leave(usize),
    AllLeave,
    Subscribe(usize, TopicSet),

    Commit(usize),
    CommitInTransaction(usize),
    EndTransaction {
        member: usize,
        commits: bool,
    },

    /// Appends a batch after `gap` compacted offsets. A poison record crashes every consumer that gets it.
    Produce {
        topic: usize,
        partition: i32,
        records: i64,
        gap: i64,
        poison: Option<i64>,
    },
    DeleteRecords {
        topic: usize,
        count: i64,
    },
    ChangeLeaders {
        topic: usize,
    },
    ShareFetch {
        member: usize,
        records_max: i64,
        is_limit_strict: bool,
    },
    /// Acknowledges up to this many of the ranges that a member has acquired.
    Acknowledge(usize, AcknowledgeType, usize),

    /// Creates the topic with the given partition count, or adds one partition if the topic already exists.
    CreateOrGrowTopic(usize, i32),
    DeleteTopic(usize),
    DeleteGroup,
    /// OffsetDelete, or DeleteShareGroupOffsets.
    DeleteOffsets {
        topic: usize,
    },
    /// OffsetCommit without a member, or AlterShareGroupOffsets to a position given as a fraction of the log.
    AlterOffsets {
        topic: usize,
        percent: i64,
    },
    FetchOffsets,
    /// Another group uses the same partition of `__consumer_offsets`.
    OtherGroupCommits,
    /// Another group writes this many times to the same partition of `__share_group_state`.
    OtherGroupAcknowledges(usize),

    Set(Component, Health),
    /// The component's pending operations succeed.
    Complete(Component),
    /// The component's pending operations fail.
    Fail(Component),
    /// The log rejects the in-flight batches selected by the bit mask and accepts the rest, as can happen on a full
    /// disk.
    FailSome(Component, u8),
    /// Stops a coordinator. The first `surviving` batches in flight reach the next leader's log.
    Stop {
        coordinator: Coordinator,
        surviving: usize,
    },
    Start(Coordinator),
    Failover {
        coordinator: Coordinator,
        surviving: usize,
    },
    CompactGroupLog,
}
