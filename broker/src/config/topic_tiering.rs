//! A topic's settings for tiered storage, and Kafka's rules for their combinations.

use metadata::MetadataImage;
use metadata::image::ConfigResource;
use tiered::{Mode, Policy};
use wire::ids::TopicName;

use super::key::items;
use super::{Levels, TopicKey};

const ENABLE: &str = "remote.storage.enable";
const COPY_DISABLE: &str = "remote.log.copy.disable";
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
/// The `local.retention.*` value that means "same as `retention.*`".
const AS_RETENTION: i64 = -2;

/// Whether a topic has `remote.storage.enable`.
pub(crate) fn is_tiered(image: &MetadataImage, topic: &TopicName) -> bool {
    is_set(image, topic, ENABLE)
}

fn is_set(image: &MetadataImage, topic: &TopicName, key: &str) -> bool {
    image
        .config(&ConfigResource::Topic(topic.clone()), key)
        .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

/// A topic's configured retention and copy lag limits, either by time or by size.
#[derive(Clone, Copy, Debug)]
struct Limits {
    /// `ms` or `bytes`.
    unit: &'static str,
    retention: i64,
    local_retention: i64,
    copy_lag: i64,
}

impl Limits {
    /// The local retention limit; `None` if only `retention.ms` or `retention.bytes` applies.
    fn local(&self) -> Option<i64> {
        Some(self.local_retention).filter(|limit| *limit >= 0)
    }

    fn effective_local(&self) -> Option<i64> {
        Some(if self.local_retention == AS_RETENTION { self.retention } else { self.local_retention })
            .filter(|it| *it >= 0)
    }

    fn lag(&self) -> Option<i64> {
        Some(self.copy_lag).filter(|lag| *lag >= 0).or_else(|| self.effective_local())
    }

    fn check(&self, mode: Mode) -> Result<(), String> {
        let Self { unit, retention, local_retention, copy_lag } = *self;
        let is_own = local_retention != AS_RETENTION;
        if is_own && retention >= 0 && !(0..=retention).contains(&local_retention) {
            return Err(format!(
                "local.retention.{unit} ({local_retention}) must not exceed retention.{unit} ({retention})"
            ));
        }
        if is_own && mode == Mode::ReadOnly && local_retention != retention {
            return Err(format!(
                "with {COPY_DISABLE}, local.retention.{unit} must be -2 or equal to retention.{unit}"
            ));
        }
        match self.effective_local().filter(|local| copy_lag > *local) {
            Some(local) => Err(format!(
                "remote.copy.lag.{unit} ({copy_lag}) must not exceed the local retention ({local})"
            )),
            None => Ok(()),
        }
    }
}

/// A topic's effective tiered storage settings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TopicTiering {
    mode: Mode,
    is_compacted: bool,
    is_internal: bool,
    time: Limits,
    size: Limits,
}

impl TopicTiering {
    /// The topic configs from which these settings are read.
    pub(crate) const KEYS: [&str; 9] = [
        ENABLE,
        COPY_DISABLE,
        "cleanup.policy",
        "retention.ms",
        "retention.bytes",
        "local.retention.ms",
        "local.retention.bytes",
        "remote.copy.lag.ms",
        "remote.copy.lag.bytes",
    ];

    /// Derives a topic's tiered storage mode from its configs.
    pub(crate) fn mode(image: &MetadataImage, topic: &TopicName) -> Mode {
        match [ENABLE, COPY_DISABLE, DELETE_ON_DISABLE].map(|key| is_set(image, topic, key)) {
            [true, false, _] => Mode::Copy,
            [true, true, _] => Mode::ReadOnly,
            [false, _, true] => Mode::Delete,
            [false, _, false] => Mode::Off,
        }
    }

    pub(crate) fn read(levels: &Levels, image: &MetadataImage, topic: &TopicName) -> Self {
        let resource = ConfigResource::Topic(topic.clone());
        let text =
            |name: &str| levels.topic_entry(TopicKey::find(name)?, image.config(&resource, name)).value;
        let number = |name: String| text(&name).and_then(|text| text.trim().parse().ok()).unwrap_or(-1);
        let limits = |unit| Limits {
            unit,
            retention: number(format!("retention.{unit}")),
            local_retention: number(format!("local.retention.{unit}")),
            copy_lag: number(format!("remote.copy.lag.{unit}")),
        };
        Self {
            mode: Self::mode(image, topic),
            is_compacted: text("cleanup.policy")
                .is_some_and(|policy| items(&policy).any(|it| it == "compact")),
            is_internal: topic.is_internal(),
            time: limits("ms"),
            size: limits("bytes"),
        }
    }

    /// Checks the settings of a topic that has `remote.storage.enable`.
    pub(crate) fn check(&self, is_system_enabled: bool) -> Result<(), String> {
        if !is_system_enabled {
            return Err(format!(
                "{ENABLE} needs remote.log.storage.system.enable=true on the controllers and brokers"
            ));
        }
        if self.is_compacted {
            return Err(format!("a topic with {ENABLE} cannot have compact in its cleanup.policy"));
        }
        self.size.check(self.mode).and(self.time.check(self.mode))
    }

    /// Validates a config update for a topic on which `remote.storage.enable` was true before the update.
    pub(crate) fn check_after_enabled(&self) -> Result<(), String> {
        if self.mode != Mode::Off {
            return Ok(());
        }
        Err(format!(
            "turning off {ENABLE} deletes the remote records, and needs {DELETE_ON_DISABLE}=true. To keep them and \
             stop copying, set {COPY_DISABLE}=true instead"
        ))
    }

    pub(crate) fn policy(&self) -> Policy {
        // Never tier internal or compacted topics: coordinators and the log cleaner read the whole log from local
        // disk.
        let stays_local = self.is_internal || self.is_compacted;
        Policy {
            mode: if stays_local && self.mode != Mode::Delete { Mode::Off } else { self.mode },
            local_retention_ms: self.time.local(),
            local_retention_bytes: self.size.local().map(i64::unsigned_abs),
            copy_lag_ms: self.time.lag(),
            copy_lag_bytes: self.size.lag().map(i64::unsigned_abs),
        }
    }
}
