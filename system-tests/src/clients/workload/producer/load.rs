//! The settings of a producer load.

/// The producer load on a topic.
#[derive(Clone, Debug)]
pub struct Load {
    /// The topic.
    pub topic: String,
    /// The number of partitions, which are written round-robin.
    pub partitions: i32,
    /// The number of concurrent producers.
    pub producers: u32,
    /// The size of a record's value.
    pub record_bytes: usize,
    /// The rate of each producer, or `None` for no limit.
    pub records_per_second: Option<u32>,
    /// The records per transaction, or `None` for no transactions. Every fourth transaction is aborted.
    pub transaction_records: Option<u32>,
    /// Whether the topic keeps only the last record of each key.
    pub compacted: bool,
    /// Further settings of the client, such as `acks` or `compression.type`.
    pub client: Vec<(String, String)>,
}

/// Additional options for a producer workload ([`Load`]).
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadOptions {
    pub(crate) has_tombstones: bool,
    pub(super) is_unchecked: bool,
}

impl LoadOptions {
    /// Sets whether the producers keep adding new keys and delete some with tombstones. For compacted topics.
    #[must_use]
    pub const fn tombstones(self, has_tombstones: bool) -> Self {
        Self { has_tombstones, ..self }
    }

    /// Sets whether to skip verifying the records. An unchecked workload remembers only a sample of what it sent,
    /// so it can run indefinitely.
    #[must_use]
    pub const fn unchecked(self, is_unchecked: bool) -> Self {
        Self { is_unchecked, ..self }
    }
}

impl Load {
    /// One idempotent producer of 16 KiB records at full speed.
    #[must_use]
    pub fn new(topic: impl Into<String>, partitions: i32) -> Self {
        Self {
            topic: topic.into(),
            partitions,
            producers: 1,
            record_bytes: 16 << 10,
            records_per_second: None,
            transaction_records: None,
            compacted: false,
            client: Vec::new(),
        }
    }

    /// Sets a property of the client.
    #[must_use]
    pub fn client(mut self, key: &str, value: &str) -> Self {
        self.client.push((key.into(), value.into()));
        self
    }

    /// Whether the producers have idempotence enabled.
    #[must_use]
    pub fn is_idempotent(&self) -> bool {
        !self.client.iter().any(|(key, value)| key == "enable.idempotence" && value == "false")
    }
}
