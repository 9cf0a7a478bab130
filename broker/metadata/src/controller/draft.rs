//! The uncommitted batch to which request handlers add records.

use std::time::{Duration, SystemTime};

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::ids::Offset;
use wire::records::metadata::MetadataRecord;

use super::mutations::MutationBudget;
use super::sessions::Sessions;
use crate::hold::{Holds, Movement};
use crate::image::{ConfigResource, MetadataImage};

const MESSAGE_CHARS_MAX: usize = 1000;

/// A rejected request's Kafka error code and message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The error code.
    pub error: ResponseError,
    /// The human-readable reason.
    pub message: String,
}

impl ApiError {
    /// An error with this code and message.
    pub fn new(error: ResponseError, message: impl Into<String>) -> Self {
        Self { error, message: message.into() }
    }

    pub(super) fn repeated_topic() -> Self {
        Self::new(ResponseError::InvalidRequest, "the request names this topic more than once")
    }

    /// The value for a response's `error_message` field.
    #[must_use]
    pub fn text(&self) -> Option<StrBytes> {
        // Truncate the message: it may quote the request, and must fit a string field in every protocol version.
        Some(StrBytes::from_string(self.message.chars().take(MESSAGE_CHARS_MAX).collect()))
    }
}

/// The known configs and their defaults, supplied by the crate that reads `server.properties`.
pub trait Rules: Send + Sync + 'static {
    /// Validates a config value for a resource.
    ///
    /// # Errors
    /// A description of the allowed values.
    fn check(&self, resource: &ConfigResource, key: &str, value: &str) -> Result<(), String>;

    /// A topic config's effective value: the topic's override, the cluster-wide value or the default.
    fn topic_config(&self, image: &MetadataImage, topic: &str, key: &str) -> Option<String>;

    /// A config's value when it has no dynamic one. APPEND and SUBTRACT start from it.
    fn default(&self, resource: &ConfigResource, key: &str) -> Option<String>;

    /// The default partition count and replication factor.
    fn topic_size(&self) -> (i32, i16);

    /// The error code for a value that [`check`](Self::check) refuses.
    fn error_for(&self, _resource: &ConfigResource, _key: &str, _value: &str) -> ResponseError {
        ResponseError::InvalidConfig
    }

    /// Checks a resource's configs against each other. `image` has the new values of the `changed` keys.
    ///
    /// # Errors
    /// When a changed value conflicts with another.
    fn check_together(
        &self,
        _image: &MetadataImage,
        _resource: &ConfigResource,
        _changed: &[&str],
    ) -> Result<(), ApiError> {
        Ok(())
    }

    /// Validates a change to a resource's configs.
    ///
    /// # Errors
    /// When the transition from `before` to `after` is not allowed.
    fn check_change(
        &self,
        _before: &MetadataImage,
        _after: &MetadataImage,
        _resource: &ConfigResource,
    ) -> Result<(), ApiError> {
        Ok(())
    }

    /// Whether APPEND and SUBTRACT apply to a key.
    fn is_list(&self, _resource: &ConfigResource, _key: &str) -> bool {
        true
    }

    /// Returns all configs of a topic, to be listed in the `CreateTopics` response.
    fn effective_topic_configs(&self, image: &MetadataImage, topic: &str) -> Vec<EffectiveConfig> {
        let own = |(name, value): (&str, &str)| EffectiveConfig {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source: 1,
        };
        image.topic_configs(topic).map(own).collect()
    }

    /// The wall-clock time.
    fn time(&self) -> SystemTime {
        SystemTime::now()
    }
}

/// A config's value in effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EffectiveConfig {
    /// The key.
    pub name: String,
    /// The value.
    pub value: Option<String>,
    /// The `ConfigSource` id, as in DescribeConfigs.
    pub source: i8,
}

/// A batch under construction. Each record is applied to the draft's image at once, so later requests in the
/// batch see its effect.
pub struct Draft<'a> {
    image: MetadataImage,
    base: Offset,
    records: Vec<MetadataRecord>,
    /// The partitions that the current request may still create or delete, if a quota applies to it.
    pub(super) mutations: Option<MutationBudget>,
    pub(super) sessions: &'a mut Sessions,
    pub(super) rules: &'a dyn Rules,
    pub(super) now: Duration,
}

impl<'a> Draft<'a> {
    /// Starts a batch at offset `base`. `image` is the metadata up to that offset, and `now` is monotonic
    /// time.
    pub fn new(
        image: MetadataImage,
        base: Offset,
        sessions: &'a mut Sessions,
        rules: &'a dyn Rules,
        now: Duration,
    ) -> Self {
        Self { image, base, records: Vec::new(), mutations: None, sessions, rules, now }
    }

    /// The metadata image with every record of this batch applied.
    #[must_use]
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// The offset of the next record.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.base.plus(i64::try_from(self.records.len()).unwrap_or(i64::MAX))
    }

    /// Whether the `movements.held` config currently pauses this kind of automatic operation.
    pub(super) fn is_held(&self, movement: Movement) -> bool {
        Holds::of(&self.image).has(movement, self.rules.time())
    }

    /// Adds a record.
    pub fn push(&mut self, record: impl Into<MetadataRecord>) {
        let record = record.into();
        self.image.apply(record.clone());
        self.records.push(record);
    }

    /// The records so far.
    #[must_use]
    pub fn records(&self) -> &[MetadataRecord] {
        &self.records
    }

    /// Runs `action`, and rolls its records back if it fails.
    pub(super) fn attempt<T, E>(&mut self, action: impl FnOnce(&mut Self) -> Result<T, E>) -> Result<T, E> {
        let image = self.image.clone();
        let length = self.records.len();
        let result = action(self);
        if result.is_err() {
            self.image = image;
            self.records.truncate(length);
        }
        result
    }

    /// Runs `action`, and rolls its records back if `only` is set.
    pub(super) fn validate_only<T>(&mut self, only: bool, action: impl FnOnce(&mut Self) -> T) -> T {
        let image = self.image.clone();
        let length = self.records.len();
        let response = action(self);
        if only {
            self.image = image;
            self.records.truncate(length);
        }
        response
    }
}
