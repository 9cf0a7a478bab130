//! The part of an image that decides which topics a client can list.

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use uuid::Uuid;
use wire::ids::{TopicId, TopicName};
use wire::records::metadata::AccessControlEntryRecord;

use super::MetadataImage;

/// The topic names and ACLs of an image. It shares them with that image, and keeps nothing else of it in memory.
#[derive(Clone, Debug, Default)]
pub struct TopicNames {
    names: OrdMap<TopicId, TopicName>,
    rules: OrdMap<Uuid, Arc<AccessControlEntryRecord>>,
}

impl TopicNames {
    /// Takes them from `image`, in constant time.
    #[must_use]
    pub fn of(image: &MetadataImage) -> Self {
        Self { names: image.topic_names.clone(), rules: image.access.rules.clone() }
    }

    /// The names of the topics that were created or deleted since `before`.
    pub fn changed_since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = &'a TopicName> {
        before.names.diff(&self.names).flat_map(|change| match change {
            DiffItem::Add(_, name) | DiffItem::Remove(_, name) => vec![name],
            DiffItem::Update { old, new } => vec![old.1, new.1],
        })
    }

    /// Whether both have the same ACLs.
    #[must_use]
    pub fn has_acls_of(&self, other: &Self) -> bool {
        self.rules.diff(&other.rules).next().is_none()
    }
}
