//! Test steps that pause, resume, fail over, stop or start brokers. They are used by test cases marked `cluster`.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// Suspends the follower, so that the coordinators' writes stay uncommitted.
    Pause,
    /// Resumes the follower, and waits until the coordinators' pending writes are committed.
    Resume,
    /// Moves the coordinators to the follower and back. Their uncommitted writes are lost.
    Failover,
    /// Shuts both brokers down.
    Stop,
    /// Starts both brokers, and waits until the coordinators are loaded.
    Start,
}

impl Operation {
    const ALL: [Self; 5] = [Self::Pause, Self::Resume, Self::Failover, Self::Stop, Self::Start];

    pub(super) fn parse(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|operation| operation.name() == word)
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::Failover => "failover",
            Self::Stop => "stop",
            Self::Start => "start",
        }
    }
}
