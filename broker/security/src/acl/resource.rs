//! The resource that a request acts on.

use super::ResourceType;

/// One resource, by its exact name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    /// Its type.
    pub kind: ResourceType,
    /// Its name.
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    /// The cluster resource. Its name is always `kafka-cluster`.
    pub const CLUSTER: Resource<'static> = Resource::new(ResourceType::Cluster, "kafka-cluster");

    /// A resource of any type.
    #[must_use]
    pub const fn new(kind: ResourceType, name: &'a str) -> Self {
        Self { kind, name }
    }

    /// A topic.
    #[must_use]
    pub const fn topic(name: &'a str) -> Self {
        Self::new(ResourceType::Topic, name)
    }

    /// A group.
    #[must_use]
    pub const fn group(name: &'a str) -> Self {
        Self::new(ResourceType::Group, name)
    }

    /// A transactional id.
    #[must_use]
    pub const fn transactional_id(name: &'a str) -> Self {
        Self::new(ResourceType::TransactionalId, name)
    }
}
