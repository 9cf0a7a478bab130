//! Compares the ACLs of two images.

use imbl::ordmap::DiffItem;
use wire::records::metadata::AccessControlEntryRecord;

use super::AccessImage;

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
