//! Looks up ACLs by resource name, principal or host, and finds the ACLs that differ between two metadata images.

use std::sync::Arc;

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use uuid::Uuid;
use wire::records::metadata::AccessControlEntryRecord;

use super::{AccessImage, MetadataImage};

#[derive(Clone, Default, PartialEq)]
pub(super) struct AclIndex {
    /// The resource name, principal and id of each ACL.
    by_name: OrdSet<(Arc<str>, Arc<str>, Uuid)>,
    by_principal: IdsByKey,
    by_host: IdsByKey,
}

/// With one set per key, a key is stored once instead of once per ACL. A key without ACLs has no entry.
#[derive(Clone, Default, PartialEq)]
struct IdsByKey(OrdMap<Arc<str>, OrdSet<Uuid>>);

impl IdsByKey {
    fn insert(&mut self, key: &str, id: Uuid) {
        self.0.entry(key.into()).or_default().insert(id);
    }

    fn remove(&mut self, key: &str, id: Uuid) {
        let Some(ids) = self.0.get_mut(key) else { return };
        ids.remove(&id);
        if ids.is_empty() {
            self.0.remove(key);
        }
    }

    fn get(&self, key: &str) -> OrdSet<Uuid> {
        self.0.get(key).cloned().unwrap_or_default()
    }
}

impl AclIndex {
    /// The ids from the index that has the fewest for these keys. Returns `None` if no key is given.
    fn candidates(
        &self,
        name: Option<&str>,
        principal: Option<&str>,
        host: Option<&str>,
    ) -> Option<Vec<Uuid>> {
        let sets = [principal.map(|key| self.by_principal.get(key)), host.map(|key| self.by_host.get(key))];
        let smallest = sets.into_iter().flatten().min_by_key(OrdSet::len);

        if let Some(name) = name {
            let limit = smallest.as_ref().map_or(usize::MAX, OrdSet::len);
            let named = Vec::from_iter(self.named(name, principal).take(limit));
            if named.len() < limit {
                return Some(named);
            }
        }
        smallest.map(|ids| ids.iter().copied().collect())
    }

    fn named(&self, name: &str, principal: Option<&str>) -> impl Iterator<Item = Uuid> {
        let first = (Arc::<str>::from(name), Arc::<str>::from(principal.unwrap_or_default()), Uuid::nil());
        let entries = self.by_name.range(first..).take_while(move |(other_name, other_principal, _)| {
            **other_name == *name && principal.is_none_or(|principal| **other_principal == *principal)
        });
        entries.map(|(.., id)| *id)
    }
}

impl MetadataImage {
    pub(super) fn add_acl(&mut self, acl: AccessControlEntryRecord) {
        self.remove_acl(acl.id);
        self.acl_index.by_name.insert((
            acl.resource_name.as_str().into(),
            acl.principal.as_str().into(),
            acl.id,
        ));
        self.acl_index.by_principal.insert(&acl.principal, acl.id);
        self.acl_index.by_host.insert(&acl.host, acl.id);
        self.access.rules.insert(acl.id, Arc::new(acl));
    }

    pub(super) fn remove_acl(&mut self, id: Uuid) {
        let Some(acl) = self.access.rules.remove(&id) else { return };
        self.acl_index.by_name.remove(&(
            acl.resource_name.as_str().into(),
            acl.principal.as_str().into(),
            id,
        ));
        self.acl_index.by_principal.remove(&acl.principal, id);
        self.acl_index.by_host.remove(&acl.host, id);
    }

    /// The ACLs with exactly this resource name, principal and host. `None` matches any value.
    #[must_use]
    pub fn acls_with(
        &self,
        name: Option<&str>,
        principal: Option<&str>,
        host: Option<&str>,
    ) -> Vec<&AccessControlEntryRecord> {
        let Some(ids) = self.acl_index.candidates(name, principal, host) else {
            return self.access.rules.values().map(Arc::as_ref).collect();
        };
        let matches = |acl: &&AccessControlEntryRecord| {
            name.is_none_or(|name| name == acl.resource_name)
                && principal.is_none_or(|principal| principal == acl.principal)
                && host.is_none_or(|host| host == acl.host)
        };
        ids.iter().filter_map(|id| self.access.rules.get(id).map(Arc::as_ref)).filter(matches).collect()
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
    use proptest::prelude::*;

    use super::*;

    fn acl(id: u128, [resource_name, principal, host]: [String; 3]) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id: Uuid::from_u128(id),
            resource_name,
            principal,
            host,
            ..Default::default()
        }
    }

    proptest! {
        #[test]
        fn the_index_agrees_with_a_scan_after_replacements_and_removals(
            changes in prop::collection::vec((0..20_u128, prop::option::weighted(0.8, ["[ab]"; 3])), 0..60),
            keys in prop::array::uniform3(prop::option::of("[abc]")),
        ) {
            let mut image = MetadataImage::default();
            for (id, fields) in changes {
                match fields {
                    Some(fields) => image.add_acl(acl(id, fields)),
                    None => image.remove_acl(Uuid::from_u128(id)),
                }
            }

            let scanned = image.access.rules.values().map(Arc::as_ref).filter(|acl| {
                let fields = [&acl.resource_name, &acl.principal, &acl.host];
                keys.iter().zip(fields).all(|(key, field)| key.as_ref().is_none_or(|key| key == field))
            });
            let [name, principal, host] = keys.each_ref().map(Option::as_deref);
            let mut found = image.acls_with(name, principal, host);
            found.sort_by_key(|acl| acl.id);
            prop_assert_eq!(found, Vec::from_iter(scanned));

            (0..20).for_each(|id| image.remove_acl(Uuid::from_u128(id)));
            prop_assert!(image.acl_index == AclIndex::default());
        }
    }

    #[test]
    fn a_lookup_visits_one_acl_if_any_of_its_keys_is_unique() {
        for unique in 0..3 {
            let fields = |id: u128| [0, 1, 2].map(|field| if field == unique { id } else { 0 }.to_string());
            let mut image = MetadataImage::default();
            (0..100).for_each(|id| image.add_acl(acl(id, fields(id))));

            let [name, principal, host] = fields(7);
            let visited = image.acl_index.candidates(Some(&name), Some(&principal), Some(&host));
            assert_eq!(visited, Some(vec![Uuid::from_u128(7)]));
        }
    }
}
