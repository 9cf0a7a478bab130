//! Overrides of the attributes that `stat` returns.

use rustix::fs::Stat;
use serde::{Deserialize, Serialize};

use crate::volume::Attributes;

/// False attributes for `stat` to report. Fields that are `None` keep their real value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AttributeOverride {
    /// The file size.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "super::input::optional_bytes")]
    pub bytes: Option<u64>,
    /// The allocated size.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "super::input::optional_bytes")]
    pub allocated_bytes: Option<u64>,
    /// Permissions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<u32>,
    /// The owner's user ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uid: Option<u32>,
    /// The group ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gid: Option<u32>,
    /// The hard link count.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub links: Option<u32>,
    /// Last access, in seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accessed_s: Option<i64>,
    /// The mtime, in seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub modified_s: Option<i64>,
    /// The ctime, in seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changed_s: Option<i64>,
}

/// The mask of a mode's permission bits, which excludes the file type.
const PERMISSIONS: u32 = 0o7777;

impl AttributeOverride {
    pub(super) fn apply(&self, attributes: &mut Attributes) {
        let Stat { st_mode, st_uid, st_gid, st_size, st_nlink, st_atime, st_mtime, st_ctime, .. } =
            &mut attributes.stat;
        set(st_size, self.bytes.map(u64::cast_signed));
        set(&mut attributes.allocated_bytes, self.allocated_bytes);
        let kind = *st_mode & !PERMISSIONS;
        set(st_mode, self.mode.map(|mode| kind | mode & PERMISSIONS));
        set(st_uid, self.uid);
        set(st_gid, self.gid);
        set(st_nlink, self.links.map(Into::into));
        set(st_atime, self.accessed_s);
        set(st_mtime, self.modified_s);
        set(st_ctime, self.changed_s);
    }
}

fn set<T>(field: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *field = value;
    }
}
