//! A directory-backed object store with fault injection. It parses object names independently of the broker,
//! following `docs/reference/remote-format.md`.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::io::Errno;
use tiered::StoreConfig;
use wire::ids::TopicId;

use super::files::{files_below, overwrite};
use crate::model::sequence::{ObjectDamage, StoreState};

pub(crate) const CLUSTER_ID: &str = "cluster";
/// The size of the largest object that a full store still accepts. Every record batch is larger, so no records can be
/// uploaded.
const FULL_OBJECT_BYTES_MAX: u64 = 60;

#[derive(Debug)]
pub(crate) struct Store {
    mount_point: PathBuf,
    /// The directory to which the objects are moved to simulate an unmounted store.
    aside: PathBuf,
    state: StoreState,
    /// The ids of the uploads that have a damaged object.
    damaged_uploads: BTreeSet<String>,
    /// The offsets covered by `damaged_uploads`.
    damaged_offsets: BTreeSet<i64>,
}

/// A segment that has a manifest.
#[derive(Debug)]
pub(crate) struct RemoteSegment {
    pub(crate) offsets: Range<i64>,
    pub(crate) last_epoch: i32,
    pub(crate) is_intact: bool,
    upload: String,
    manifest: PathBuf,
}

impl Store {
    pub(super) fn new(root: &Path) -> Self {
        let mount_point = root.join("store");
        fs::create_dir(&mount_point).unwrap();
        Self {
            mount_point,
            aside: root.join("store-aside"),
            state: StoreState::Working,
            damaged_uploads: BTreeSet::new(),
            damaged_offsets: BTreeSet::new(),
        }
    }

    pub(crate) fn config(&self) -> StoreConfig {
        let url = self.mount_point.to_str().unwrap().to_owned();
        StoreConfig { url, timeout: Duration::from_secs(3600), ..StoreConfig::default() }
    }

    pub(crate) const fn state(&self) -> StoreState {
        self.state
    }

    pub(crate) const fn is_mounted(&self) -> bool {
        matches!(self.state, StoreState::Working | StoreState::Full)
    }

    /// Sets the store's fault state. Returns whether it changed.
    pub(crate) fn set_state(&mut self, state: StoreState) -> bool {
        if state == self.state {
            return false;
        }
        if self.state == StoreState::Unmounted {
            fs::remove_dir_all(&self.mount_point).unwrap();
        }
        if !self.is_mounted() {
            fs::rename(&self.aside, &self.mount_point).unwrap();
        }

        self.state = state;
        if !self.is_mounted() {
            fs::rename(&self.mount_point, &self.aside).unwrap();
        }
        if state == StoreState::Unmounted {
            fs::create_dir(&self.mount_point).unwrap();
        }
        true
    }

    pub(super) fn admit(&self, size_bytes: u64) -> io::Result<()> {
        let fits = self.state != StoreState::Full || size_bytes <= FULL_OBJECT_BYTES_MAX;
        if fits { Ok(()) } else { Err(Errno::NOSPC.into()) }
    }

    fn partition(&self, topic_id: TopicId) -> PathBuf {
        let root = if self.is_mounted() { &self.mount_point } else { &self.aside };
        root.join(format!("{CLUSTER_ID}/v1/topics/{topic_id}/0"))
    }

    /// The topic's remote segments, ordered by end offset.
    pub(crate) fn segments(&self, topic_id: TopicId) -> Vec<RemoteSegment> {
        let parse = |(manifest, _): (PathBuf, _)| {
            let fields: Vec<_> = manifest.file_name()?.to_str()?.splitn(6, '_').collect();
            let [end, base, last_epoch, _, _, upload] = fields[..] else { return None };
            Some(RemoteSegment {
                offsets: base.parse().ok()?..end.parse().ok()?,
                last_epoch: last_epoch.parse().ok()?,
                is_intact: !self.damaged_uploads.contains(upload),
                upload: upload.to_owned(),
                manifest: manifest.clone(),
            })
        };
        files_below(&self.partition(topic_id).join("segments")).into_iter().filter_map(parse).collect()
    }

    pub(crate) fn has_damage(&self) -> bool {
        !self.damaged_uploads.is_empty()
    }

    pub(crate) fn has_damage_at(&self, offset: i64) -> bool {
        self.damaged_offsets.contains(&offset)
    }

    /// Damages one object of a segment. Returns whether there was a segment.
    pub(crate) fn damage(&mut self, topic_id: TopicId, choice: usize, how: ObjectDamage) -> bool {
        let segments = self.segments(topic_id);
        let Some(chosen) = segments.get(choice % segments.len().max(1)) else { return false };

        // Damage every copy of the range. Copies differ only in a random id, so picking one would not be
        // reproducible.
        for segment in segments.iter().filter(|segment| segment.offsets == chosen.offsets) {
            let data = self.partition(topic_id).join("data").join(&segment.upload);
            let object = match choice % 5 {
                0 => segment.manifest.clone(),
                1 => data.join("producers.snapshot"),
                _ => data.join("000000.log"),
            };
            match (how, fs::metadata(&object)) {
                (ObjectDamage::Flipped, Ok(file)) => overwrite(&object, file.len() / 2, b"\xa5\x5a"),
                (ObjectDamage::Emptied, Ok(_)) => fs::write(&object, b"").unwrap(),
                (ObjectDamage::Removed, Ok(_)) => fs::remove_file(&object).unwrap(),
                (_, Err(_)) => {}
            }
            self.damaged_uploads.insert(segment.upload.clone());
            self.damaged_offsets.extend(segment.offsets.clone());
        }
        true
    }
}
