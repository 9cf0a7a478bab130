//! The records that the runner writes for an application to read.

use std::collections::BTreeMap;

use super::Record;

/// The records to generate as an application's input. In the key, value and header templates, `{id}` expands to
/// the record's number from 0, and `{key}` to that number modulo `keys`.
#[derive(Clone, Debug)]
pub(crate) struct Input {
    pub(crate) topic: String,
    /// The number of records to write. With `None`, writing continues until the scenario's last step ends.
    pub(crate) records: Option<u32>,
    pub(crate) records_per_second: u32,
    pub(crate) keys: u32,
    pub(crate) key: String,
    pub(crate) value: String,
    pub(crate) headers: BTreeMap<String, String>,
}

impl Input {
    pub(crate) fn record(&self, number: u32) -> Record {
        let id = number.to_string();
        let key = (number % self.keys).to_string();
        let fill =
            |template: &String| Some(template.replace("{id}", &id).replace("{key}", &key).into_bytes());
        Record {
            key: fill(&self.key),
            value: fill(&self.value),
            headers: self.headers.iter().map(|(name, value)| (name.clone(), fill(value))).collect(),
            ..Record::default()
        }
    }
}
