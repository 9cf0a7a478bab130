//! Looks up ACLs by resource name or principal, and finds the ACLs that differ between two metadata images.

use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use uuid::Uuid;
use wire::records::metadata::AccessControlEntryRecord;

use super::{AccessImage, MetadataImage};

#[derive(Clone, Default, PartialEq)]
pub(super) struct AclIndex {
    /// The resource name, the [hash] of the principal, and the id of each ACL.
    by_name: OrdSet<(Arc<str>, u64, Uuid)>,
    /// The ACL ids of each principal. With one set per principal, a principal's name is stored once instead of once
    /// per ACL. A principal without ACLs has no entry.
    by_principal: OrdMap<Arc<str>, OrdSet<Uuid>>,
}

/// The hasher has a fixed key, so that images with equal ACLs have equal indexes.
fn hash(principal: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(principal.as_bytes());
    hasher.finish()
}

impl MetadataImage {
    pub(super) fn add_acl(&mut self, acl: AccessControlEntryRecord) {
        self.remove_acl(acl.id);
        self.acl_index.by_name.insert((acl.resource_name.as_str().into(), hash(&acl.principal), acl.id));
        self.acl_index.by_principal.entry(acl.principal.as_str().into()).or_default().insert(acl.id);
        self.access.rules.insert(acl.id, Arc::new(acl));
    }

    pub(super) fn remove_acl(&mut self, id: Uuid) {
        let Some(acl) = self.access.rules.remove(&id) else { return };
        self.acl_index.by_name.remove(&(acl.resource_name.as_str().into(), hash(&acl.principal), id));
        if let Some(ids) = self.acl_index.by_principal.get_mut(acl.principal.as_str()) {
            ids.remove(&id);
            if ids.is_empty() {
                self.acl_index.by_principal.remove(acl.principal.as_str());
            }
        }
    }

    /// The ACLs with exactly this resource name and, if given, this principal.
    #[must_use]
    pub fn acls_named(&self, name: &str, principal: Option<&str>) -> Vec<&AccessControlEntryRecord> {
        let name = Arc::<str>::from(name);
        let hash = principal.map(hash);
        let first = (name.clone(), hash.unwrap_or(u64::MIN), Uuid::nil());
        let last = (name, hash.unwrap_or(u64::MAX), Uuid::max());

        let mut acls = self.acls_with(self.acl_index.by_name.range(first..=last).map(|(.., id)| id));
        acls.retain(|acl| principal.is_none_or(|principal| principal == acl.principal));
        acls
    }

    /// The ACLs with exactly this principal.
    #[must_use]
    pub fn acls_of(&self, principal: &str) -> Vec<&AccessControlEntryRecord> {
        self.acls_with(self.acl_index.by_principal.get(principal).into_iter().flatten())
    }

    fn acls_with<'a>(&self, ids: impl Iterator<Item = &'a Uuid>) -> Vec<&AccessControlEntryRecord> {
        ids.filter_map(|id| self.access.rules.get(id).map(Arc::as_ref)).collect()
    }
}

impl AccessImage {
    /// Whether both images point to the same ACL map. This takes constant time, and may be false for equal ACLs.
    #[must_use]
    pub fn shares_rules_with(&self, other: &Self) -> bool {
        self.rules.ptr_eq(&other.rules)
    }

    /// The ACLs that changed since `before`, as (old, new) pairs.
    pub fn changed_rules<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = (Option<&'a AccessControlEntryRecord>, Option<&'a AccessControlEntryRecord>)>
    {
        before.rules.diff(&self.rules).map(|change| match change {
            DiffItem::Add(_, added) => (None, Some(&**added)),
            DiffItem::Remove(_, removed) => (Some(&**removed), None),
            DiffItem::Update { old: (_, removed), new: (_, added) } => (Some(&**removed), Some(&**added)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_follows_replacements_and_removals() {
        let acl = |id, name: &str, principal: &str| AccessControlEntryRecord {
            id: Uuid::from_u128(id),
            resource_name: name.into(),
            principal: principal.into(),
            ..Default::default()
        };
        let mut image = MetadataImage::default();
        image.add_acl(acl(1, "t", "User:a"));
        image.add_acl(acl(2, "t", "User:a"));
        image.add_acl(acl(1, "u", "User:b"));
        assert_eq!(image.acls_named("t", None), [&acl(2, "t", "User:a")]);
        assert_eq!(image.acls_of("User:a"), [&acl(2, "t", "User:a")]);
        assert_eq!(image.acls_of("User:b"), [&acl(1, "u", "User:b")]);

        image.add_acl(acl(1, "t", "User:b"));
        assert_eq!(image.acls_named("t", None).len(), 2);
        assert_eq!(image.acls_named("t", Some("User:a")), [&acl(2, "t", "User:a")]);
        assert_eq!(image.acls_named("t", Some("User:b")), [&acl(1, "t", "User:b")]);
        assert!(image.acls_named("u", Some("User:b")).is_empty());

        image.remove_acl(Uuid::from_u128(1));
        image.remove_acl(Uuid::from_u128(2));
        assert!(image.acl_index == AclIndex::default());
    }
}
