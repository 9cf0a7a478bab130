//! The names of the objects, format version 1. `docs/reference/remote-format.md` shows the tree.
//!
//! A segment has the offsets from `BASE` up to but not including `END`, each written with 20 digits. `UPLOAD` is the
//! leader epoch during the upload, `_`, and 32 random hexadecimal digits. Cluster and topic ids are in Kafka's base64.
//!
//! An upload writes its `uploads/` entry, the data and the manifest, and then removes the entry. Each part of the data
//! is one object, because an unfinished multipart upload could not be found and deleted. No object but `start` is ever
//! rewritten, so replicas need no lock.

use std::fmt;

use wire::ids::{LeaderEpoch, Offset, TopicId, uuid_to_string};

/// The name of this format version's directory, inside the cluster's directory in the object store.
pub(crate) const VERSION: &str = "v1";
pub(crate) const TOPICS: &str = "topics";
pub(crate) const PROBES: &str = "probes";

/// Identifies one attempt to upload a range of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct UploadId {
    /// The leader epoch when the upload began. A replica never deletes an upload from a later epoch than its own.
    pub(crate) epoch: LeaderEpoch,
    pub(crate) random: u128,
}

/// A fully uploaded segment. The fields are encoded in its manifest's object name, and sort like those names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Segment {
    pub(crate) end: Offset,
    pub(crate) base: Offset,
    /// The leader epoch of the segment's last offset, `end - 1`.
    pub(crate) last_epoch: LeaderEpoch,
    /// The segment's max timestamp. Records without a timestamp count as having the upload time.
    pub(crate) latest_ms: i64,
    pub(crate) size_bytes: u64,
    pub(crate) id: UploadId,
}

/// A marker object written before an upload starts. The upload covers at most the offsets `base..end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Intent {
    pub(crate) end: Offset,
    pub(crate) base: Offset,
    pub(crate) id: UploadId,
}

impl UploadId {
    pub(crate) fn new(epoch: LeaderEpoch) -> Self {
        Self { epoch, random: rand::random() }
    }

    fn parse(epoch: &str, random: &str) -> Option<Self> {
        Some(Self { epoch: LeaderEpoch(epoch.parse().ok()?), random: u128::from_str_radix(random, 16).ok()? })
    }
}

impl fmt::Display for UploadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{:032x}", self.epoch, self.random)
    }
}

fn parse_range(base: &str, end: &str) -> Option<(Offset, Offset)> {
    let base = Offset(base.parse().ok()?);
    let end = Offset(end.parse().ok()?);
    (Offset(0) <= base && base <= end).then_some((base, end))
}

impl Segment {
    /// Parses a manifest's object name. Returns `None` unless the name is in canonical form.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let [end, base, last_epoch, latest_ms, size_bytes, epoch, random] = *Vec::from_iter(name.split('_'))
        else {
            return None;
        };
        let (base, end) = parse_range(base, end)?;
        let segment = Self {
            end,
            base,
            last_epoch: LeaderEpoch(last_epoch.parse().ok()?),
            latest_ms: latest_ms.parse().ok()?,
            size_bytes: size_bytes.parse::<i64>().ok()?.try_into().ok()?,
            id: UploadId::parse(epoch, random)?,
        };
        Some(segment).filter(|segment| segment.to_string() == name)
    }
}

impl fmt::Display for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { end, base, last_epoch, latest_ms, size_bytes, id } = self;
        write!(f, "{:020}_{:020}_{last_epoch}_{latest_ms}_{size_bytes}_{id}", end.0, base.0)
    }
}

impl Intent {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let [end, base, epoch, random] = *Vec::from_iter(name.split('_')) else { return None };
        let (base, end) = parse_range(base, end)?;
        Some(Self { end, base, id: UploadId::parse(epoch, random)? }).filter(|it| it.to_string() == name)
    }
}

impl fmt::Display for Intent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}_{:020}_{}", self.end.0, self.base.0, self.id)
    }
}

pub(crate) fn topic_path(topic_id: TopicId) -> String {
    format!("{TOPICS}/{}", uuid_to_string(topic_id.0))
}

/// The paths of one partition's objects.
#[derive(Clone, Debug)]
pub(crate) struct Paths(String);

impl Paths {
    pub(crate) fn new(topic_id: TopicId, partition: i32) -> Self {
        Self(format!("{}/{partition}", topic_path(topic_id)))
    }

    pub(crate) fn start(&self) -> String {
        format!("{}/start", self.0)
    }

    pub(crate) fn manifests(&self) -> String {
        format!("{}/segments", self.0)
    }

    pub(crate) fn manifest(&self, segment: &Segment) -> String {
        format!("{}/{segment}", self.manifests())
    }

    /// A path that sorts before the manifest of each segment that ends at `end` or later.
    pub(crate) fn before_manifests(&self, end: Offset) -> String {
        format!("{}/{:020}", self.manifests(), end.0)
    }

    pub(crate) fn intents(&self) -> String {
        format!("{}/uploads", self.0)
    }

    pub(crate) fn intent(&self, intent: &Intent) -> String {
        format!("{}/{intent}", self.intents())
    }

    pub(crate) fn data(&self, id: UploadId) -> String {
        format!("{}/data/{id}", self.0)
    }

    pub(crate) fn part(&self, id: UploadId, part: u32) -> String {
        format!("{}/{}", self.data(id), part_name(part))
    }

    pub(crate) fn snapshot(&self, id: UploadId) -> String {
        format!("{}/{SNAPSHOT}", self.data(id))
    }
}

pub(crate) const SNAPSHOT: &str = "producers.snapshot";

pub(crate) fn part_name(part: u32) -> String {
    format!("{part:06}.log")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_parsed_as_written_and_others_are_ignored() {
        let id = UploadId { epoch: LeaderEpoch(4), random: 0xab };
        let segment = Segment {
            end: Offset(20),
            base: Offset(7),
            last_epoch: LeaderEpoch::NONE,
            latest_ms: -1,
            size_bytes: 9,
            id,
        };
        let name = "00000000000000000020_00000000000000000007_-1_-1_9_4_000000000000000000000000000000ab";
        assert_eq!((segment.to_string().as_str(), Segment::parse(name)), (name, Some(segment)));
        let intent = Intent { end: Offset(20), base: Offset(7), id };
        assert_eq!(Intent::parse(&intent.to_string()), Some(intent));
        let backwards = Segment { base: Offset(21), ..segment }.to_string();
        for other in
            ["", "README", &format!("{name}.bak"), &format!("{name}_1"), "20_7_-1_-1_9_4_ab", &backwards]
        {
            assert_eq!((Segment::parse(other), Intent::parse(other)), (None, None), "{other}");
        }
    }
}
