//! The records of one batch while they are decided on.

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

/// Why a request is not carried out: Kafka's error, which says what a client does, and a text for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// For the client.
    pub error: ResponseError,
    /// For people.
    pub message: String,
}

impl ApiError {
    /// Refuses with `error` and says why.
    pub fn new(error: ResponseError, message: impl Into<String>) -> Self {
        Self { error, message: message.into() }
    }

    pub(super) fn repeated_topic() -> Self {
        Self::new(ResponseError::InvalidRequest, "the request names this topic more than once")
    }

    /// The message as responses have it.
    #[must_use]
    pub fn text(&self) -> Option<StrBytes> {
        // It may quote the request, and must fit a string of any version.
        Some(StrBytes::from_string(self.message.chars().take(MESSAGE_CHARS_MAX).collect()))
    }
}

/// The known configs and their defaults, supplied by the crate that reads `server.properties`.
pub trait Rules: Send + Sync + 'static {
    /// Whether a resource takes this value.
    ///
    /// # Errors
    /// Says what is allowed instead.
    fn check(&self, resource: &ConfigResource, key: &str, value: &str) -> Result<(), String>;

    /// A topic's config in effect, whether it is set for the topic, for all brokers, or nowhere.
    fn topic_config(&self, image: &MetadataImage, topic: &str, key: &str) -> Option<String>;

    /// A config's value when it has no dynamic one. APPEND and SUBTRACT start from it.
    fn default(&self, resource: &ConfigResource, key: &str) -> Option<String>;

    /// The number of partitions and of replicas of a topic whose creator names none.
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

    /// Checks the step from one set of a resource's configs to another.
    ///
    /// # Errors
    /// When the configs in `after` must not follow those in `before`.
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

    /// All configs of a topic, for the response to its creation.
    fn effective_topic_configs(&self, image: &MetadataImage, topic: &str) -> Vec<EffectiveConfig> {
        let own = |(name, value): (&str, &str)| EffectiveConfig {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source: 1,
        };
        image.topic_configs(topic).map(own).collect()
    }

    /// The time of day.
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
    /// The protocol's number of the level that sets it.
    pub source: i8,
}

/// A batch in the making. Each record shows in the image at once, so that what follows is decided with it in
/// mind.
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
    /// Begins a batch at `base`, where the log says `image`. `now` is the time since some fixed moment.
    pub fn new(
        image: MetadataImage,
        base: Offset,
        sessions: &'a mut Sessions,
        rules: &'a dyn Rules,
        now: Duration,
    ) -> Self {
        Self { image, base, records: Vec::new(), mutations: None, sessions, rules, now }
    }

    /// The metadata with all records so far.
    #[must_use]
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// The offset of the next record.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.base.plus(i64::try_from(self.records.len()).unwrap_or(i64::MAX))
    }

    /// Whether the cluster has been told not to make such movements now.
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

    /// Tries something whose records count together or, after an error, not at all.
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

    /// Decides on something only to see what the response would be, if `only` says so.
    pub(super) fn validate_only<T>(&mut self, only: bool, action: impl FnOnce(&mut Self) -> T) -> T {
        let image = self.image.clone();
        let length = self.records.len();
        let answer = action(self);
        if only {
            self.image = image;
            self.records.truncate(length);
        }
        answer
    }
}
