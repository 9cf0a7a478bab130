//! One ACL, and the names of its parts.

use std::collections::BTreeSet;
use std::fmt;

use security::acl::{Operation, PatternType, Permission, ResourceType};
use serde::ser::{Serialize, SerializeMap as _, Serializer};

use crate::terminal::Table;

/// An ACL binding. It keeps the raw protocol codes, so that ACLs with unknown codes can be listed and removed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Binding {
    pub(super) principal: String,
    pub(super) resource_type: i8,
    pub(super) name: String,
    pub(super) pattern_type: i8,
    pub(super) operation: i8,
    pub(super) permission: i8,
    pub(super) host: String,
}

const FIELDS: [&str; 7] =
    ["principal", "permission", "operation", "resource_type", "name", "pattern", "host"];

impl Binding {
    /// Formats the ACL as a table row, with one cell for each column in [`FIELDS`].
    fn cells(&self) -> [String; 7] {
        [
            self.principal.clone(),
            name(self.permission, Permission::from_code),
            name(self.operation, Operation::from_code),
            name(self.resource_type, ResourceType::from_code),
            self.name.clone(),
            name(self.pattern_type, PatternType::from_code),
            self.host.clone(),
        ]
    }
}

impl Serialize for Binding {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(FIELDS.len()))?;
        FIELDS.iter().zip(self.cells()).try_for_each(|(field, cell)| map.serialize_entry(field, &cell))?;
        map.end()
    }
}

impl fmt::Display for Binding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [principal, permission, operation, resource_type, name, ..] = self.cells();
        write!(f, "{permission} {principal} {operation} on {resource_type} {name}")
    }
}

pub(super) fn table(acls: &BTreeSet<Binding>) -> Table<7> {
    let headings = ["PRINCIPAL", "PERMISSION", "OPERATION", "TYPE", "NAME", "PATTERN", "HOST"];
    Table::new(headings, acls.iter().map(Binding::cells))
}

/// Formats a protocol code as a kebab-case name such as `describe-configs`, or as a number if it is unknown.
fn name<T: fmt::Debug>(code: i8, from_code: fn(i8) -> Option<T>) -> String {
    let Some(variant) = from_code(code) else { return code.to_string() };
    let mut name = String::new();
    for letter in format!("{variant:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('-');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}

/// Parses an ACL operation such as `describe-configs`. Kafka's spellings `DescribeConfigs` and `DESCRIBE_CONFIGS` are
/// also accepted.
pub(super) fn operation(text: &str) -> Result<Operation, String> {
    let plain = |text: &str| text.replace(['-', '_'], "").to_lowercase();
    let all = || {
        (0..=i8::MAX).filter_map(Operation::from_code).map(|it| (it, name(it.code(), Operation::from_code)))
    };
    let found = all().find(|(_, name)| plain(name) == plain(text)).map(|(operation, _)| operation);
    found.ok_or_else(|| {
        format!("the operations are {}", all().map(|(_, name)| name).collect::<Vec<_>>().join(", "))
    })
}
