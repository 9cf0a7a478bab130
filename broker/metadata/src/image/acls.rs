//! Finds ACLs by resource name or principal, and compares those of two images.

use std::sync::Arc;

use imbl::OrdSet;
use imbl::ordmap::DiffItem;
use uuid::Uuid;
use wire::records::metadata::AccessControlEntryRecord;

use super::{AccessImage, MetadataImage};

/// Pairs of a text and the id of an ACL that has it.
type Ids = OrdSet<(Arc<str>, Uuid)>;

#[derive(Clone, Default, PartialEq)]
pub(super) struct AclIndex {
    by_name: Ids,
    by_principal: Ids,
}

impl MetadataImage {
    pub(super) fn add_acl(&mut self, acl: AccessControlEntryRecord) {
        self.remove_acl(acl.id);
        self.acl_index.by_name.insert((acl.resource_name.as_str().into(), acl.id));
        self.acl_index.by_principal.insert((acl.principal.as_str().into(), acl.id));
        self.access.rules.insert(acl.id, Arc::new(acl));
    }

    pub(super) fn remove_acl(&mut self, id: Uuid) {
        let Some(acl) = self.access.rules.remove(&id) else { return };
        self.acl_index.by_name.remove(&(acl.resource_name.as_str().into(), id));
        self.acl_index.by_principal.remove(&(acl.principal.as_str().into(), id));
    }

    /// The ACLs with exactly this resource name.
    #[must_use]
    pub fn acls_named(&self, name: &str) -> Vec<&AccessControlEntryRecord> {
        self.acls_with(&self.acl_index.by_name, name)
    }

    /// The ACLs with exactly this principal.
    #[must_use]
    pub fn acls_of(&self, principal: &str) -> Vec<&AccessControlEntryRecord> {
        self.acls_with(&self.acl_index.by_principal, principal)
    }

    fn acls_with(&self, ids: &Ids, text: &str) -> Vec<&AccessControlEntryRecord> {
        let text = Arc::<str>::from(text);
        let ids = ids.range((text.clone(), Uuid::nil())..=(text, Uuid::max()));
        ids.filter_map(|(_, id)| self.access.rules.get(id).map(Arc::as_ref)).collect()
    }
}

impl AccessImage {
    /// Whether both share the same ACLs in memory. This takes constant time, and may be false for equal ACLs.
    #[must_use]
    pub fn shares_rules_with(&self, other: &Self) -> bool {
        self.rules.ptr_eq(&other.rules)
    }

    /// The ACLs that differ from those of `before`, each as the removed and the added one.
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
