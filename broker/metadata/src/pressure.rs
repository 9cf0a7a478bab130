//! Shares disk pressure (how full each log directory is) across the cluster. Each broker publishes its pressure
//! levels and its planned replica move as two dynamic broker configs, so no new kind of metadata record is needed.

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use serde::{Deserialize, Serialize};
use wire::ids::{BrokerId, DirectoryId, TopicId};

use crate::image::ConfigResource;
use crate::{BrokerImage, MetadataImage};

/// Whether a partition stays in at least as many racks if its replica on `from` moves to `to`. Brokers
/// without a rack count as one rack.
#[must_use]
pub fn keeps_rack_count(
    racks: &HashMap<BrokerId, String>,
    replicas: &[BrokerId],
    from: BrokerId,
    to: BrokerId,
) -> bool {
    let others_have = |broker: BrokerId| {
        replicas.iter().any(|replica| *replica != from && racks.get(replica) == racks.get(&broker))
    };
    others_have(from) || !others_have(to)
}

/// The highest disk watermark that a log directory has passed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// Below every disk watermark.
    #[default]
    Normal,
    /// Above the low disk watermark. New replicas are placed in other directories if possible.
    Low,
    /// Above the high disk watermark. Replicas are moved away and old segments are deleted, if those actions are
    /// enabled.
    High,
    /// Above the critical disk watermark. Producers are throttled, if throttling is enabled.
    Critical,
}

impl Level {
    /// Every level, the least severe first.
    pub const ALL: [Self; 4] = [Self::Normal, Self::Low, Self::High, Self::Critical];

    /// Its name in configs, logs and metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Normal => "normal",
            Self::Low => "low",
            Self::High => "high",
            Self::Critical => "critical",
        }
    }
}

/// The pressure level of each of a broker's online log directories whose disk usage is above a watermark.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DirectoryLevels(pub BTreeMap<DirectoryId, Level>);

impl DirectoryLevels {
    /// The name of the config.
    pub const KEY: &str = "log.dir.pressure.levels";

    /// The levels that a broker has published. Entries that this version cannot parse are skipped.
    #[must_use]
    pub fn of(image: &MetadataImage, broker: BrokerId) -> Self {
        let value = image.config(&ConfigResource::Broker(Some(broker)), Self::KEY).unwrap_or_default();
        let parse = |entry: &str| {
            let (directory, name) = entry.split_once(':')?;
            Some((directory.parse().ok()?, Level::ALL.into_iter().find(|level| level.name() == name)?))
        };
        Self(value.split(',').filter_map(parse).collect())
    }

    /// The disk pressure level of the log directory in which the broker would create a new replica.
    pub(crate) fn best_of(image: &MetadataImage, broker: &BrokerImage) -> Level {
        let levels = Self::of(image, broker.id);
        let cordoned = broker.cordoned.as_deref().unwrap_or_default();
        let open = broker.directories.iter().filter(|directory| !cordoned.contains(directory));
        open.map(|directory| levels.0.get(directory).copied().unwrap_or_default()).min().unwrap_or_default()
    }
}

impl fmt::Display for DirectoryLevels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries: Vec<_> = self.0.iter().map(|(id, level)| format!("{id}:{}", level.name())).collect();
        f.write_str(&entries.join(","))
    }
}

/// A replica that its broker is moving to another directory or broker, with the space reserved there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: i32,
    /// The target broker, which may be the same one.
    pub broker: BrokerId,
    /// The target directory.
    pub directory: DirectoryId,
    /// The expected size of the replica at the end of the move.
    pub bytes: u64,
}

impl PlannedMove {
    /// The name of the config.
    pub const KEY: &str = "log.dir.pressure.move";

    /// Reads the planned replica move from the dynamic config of the broker `source`.
    #[must_use]
    pub fn of(image: &MetadataImage, source: BrokerId) -> Option<Self> {
        let mut fields = image.config(&ConfigResource::Broker(Some(source)), Self::KEY)?.split(':');
        Some(Self {
            topic_id: fields.next()?.parse().ok()?,
            partition: fields.next()?.parse().ok()?,
            broker: BrokerId(fields.next()?.parse().ok()?),
            directory: fields.next()?.parse().ok()?,
            bytes: fields.next()?.parse().ok()?,
        })
    }

    /// Returns the replica moves that brokers have planned onto the broker `target` to relieve disk pressure. A move
    /// from another broker is omitted if it has not started and that broker is fenced, because a fenced broker cannot
    /// start it.
    pub fn onto(image: &MetadataImage, target: BrokerId) -> impl Iterator<Item = Self> {
        image.brokers().filter_map(move |source| {
            let planned = Self::of(image, source.id).filter(|planned| planned.broker == target)?;
            let is_running = image.partition(planned.topic_id, planned.partition)?.adding.contains(&target);
            (is_running || !source.fenced || source.id == target).then_some(planned)
        })
    }
}

impl fmt::Display for PlannedMove {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}:{}:{}", self.topic_id, self.partition, self.broker, self.directory, self.bytes)
    }
}

#[cfg(test)]
mod tests {
    use wire::records::metadata::ConfigRecord;

    use super::*;

    fn image(name: &str, value: String) -> MetadataImage {
        let mut image = MetadataImage::default();
        let name = name.to_owned();
        let value = Some(value);
        image.apply(ConfigRecord { resource_type: 4, resource_name: "1".to_owned(), name, value }.into());
        image
    }

    #[test]
    fn published_values_are_read_back_and_malformed_ones_are_skipped() {
        let one = BrokerId(1);
        let directory = DirectoryId::random();
        let levels = DirectoryLevels([(directory, Level::High), (DirectoryId::random(), Level::Low)].into());
        let published = image(DirectoryLevels::KEY, format!("{levels},x:low,{directory}:newer,"));
        assert_eq!(DirectoryLevels::of(&published, one), levels);
        assert_eq!(DirectoryLevels::of(&published, BrokerId(2)), DirectoryLevels::default());

        let planned =
            PlannedMove { topic_id: TopicId::random(), partition: 3, broker: one, directory, bytes: 9 };
        assert_eq!(PlannedMove::of(&image(PlannedMove::KEY, planned.to_string()), one), Some(planned));
        assert_eq!(PlannedMove::of(&image(PlannedMove::KEY, "a:b".to_owned()), one), None);
    }
}
