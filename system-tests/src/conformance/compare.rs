//! Compares Kafka's and Plimsoll's normalized responses to a request.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde_json::Value;

use crate::protocol::notation;

/// Fields that identify an element of a list.
const KEYS: [&str; 16] = [
    "ApiKey",
    "Feature",
    "GroupId",
    "Index",
    "Key",
    "LogDir",
    "MemberId",
    "Name",
    "Partition",
    "PartitionId",
    "PartitionIndex",
    "ResourceName",
    "SubtopologyId",
    "Topic",
    "TopicName",
    "TransactionalId",
];

pub(super) fn is_key(name: &str) -> bool {
    KEYS.contains(&name)
}

/// Whether a field holds a human-readable message, whose wording may differ.
fn is_message(name: &str) -> bool {
    name.ends_with("ErrorMessage") || name == "StatusDetail"
}

pub(super) fn without_messages(value: &Value) -> Value {
    match value {
        Value::Array(elements) => elements.iter().map(without_messages).collect(),
        Value::Object(fields) => {
            let kept = fields.iter().filter(|(name, _)| !is_message(name));
            kept.map(|(name, value)| (name.clone(), without_messages(value))).collect()
        }
        other => other.clone(),
    }
}

/// One field in which Kafka's and Plimsoll's responses differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Difference {
    /// The path of the differing field, such as `Topics[@t].ErrorCode`. Empty if the outcomes differ as a whole, as
    /// when only one broker responded.
    pub(super) path: String,
    /// Kafka's value, or `-` if the field is missing or has its default value.
    pub(super) kafka: String,
    pub(super) plimsoll: String,
}

impl Difference {
    pub(super) fn is_error(&self) -> bool {
        self.path.is_empty() || self.path.ends_with("ErrorCode")
    }

    /// Returns a key for grouping differences that probably have the same cause. It omits list subscripts from the
    /// path, and omits concrete values other than errors.
    pub(super) fn cause(&self) -> String {
        let fields = self.path.split('[').map(|piece| piece.rsplit(']').next().unwrap_or(piece));
        let class = |value: &str| match value {
            _ if value.starts_with(['{', '[']) => "a structure".to_owned(),
            _ if self.is_error() || value == "-" => value.to_owned(),
            _ => "a value".to_owned(),
        };
        format!("{}: {} -> {}", fields.collect::<String>(), class(&self.kafka), class(&self.plimsoll))
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = if self.path.is_empty() { "response" } else { &self.path };
        write!(f, "{path}: {} -> {}", self.kafka, self.plimsoll)
    }
}

/// Compares two responses and returns their differences, error code differences first.
pub(super) fn differences(kafka: &Value, plimsoll: &Value) -> Vec<Difference> {
    let mut found = Vec::new();
    let [mut kafka, mut plimsoll] = [kafka, plimsoll].map(without_messages);
    join_redeliveries(&mut kafka);
    join_redeliveries(&mut plimsoll);
    collect("", Some(&kafka), Some(&plimsoll), &mut found);
    found.sort_by_key(|difference| !difference.is_error());
    found
}

/// Merges adjacent offset ranges of redelivered share group records, so that equivalent responses compare equal. This
/// is needed because Kafka lists each record separately if its batch was partially acknowledged.
fn join_redeliveries(value: &mut Value) {
    if let Some(Value::Array(ranges)) = value.get_mut("AcquiredRecords") {
        let number = |range: &Value, name: &str| range.get(name).and_then(Value::as_i64).unwrap_or(0);
        ranges.dedup_by(|next, range| {
            let count = number(range, "DeliveryCount");
            let last = number(range, "LastOffset");
            let joins = count > 1
                && number(next, "DeliveryCount") == count
                && number(next, "FirstOffset") == last + 1;
            if let Some(range) = range.as_object_mut().filter(|_| joins) {
                range.insert("LastOffset".into(), number(next, "LastOffset").into());
            }
            joins
        });
    }
    match value {
        Value::Array(elements) => elements.iter_mut().for_each(join_redeliveries),
        Value::Object(fields) => fields.values_mut().for_each(join_redeliveries),
        _ => {}
    }
}

fn collect(path: &str, kafka: Option<&Value>, plimsoll: Option<&Value>, found: &mut Vec<Difference>) {
    if kafka == plimsoll {
        return;
    }
    let (Some(theirs), Some(ours)) = (kafka.and_then(children), plimsoll.and_then(children)) else {
        let print = |value: Option<&Value>| value.map_or_else(|| "-".into(), notation::print);
        let path = path.trim_start_matches('.').into();
        return found.push(Difference { path, kafka: print(kafka), plimsoll: print(plimsoll) });
    };
    for label in theirs.keys().chain(ours.keys()).collect::<BTreeSet<_>>() {
        collect(&format!("{path}{label}"), theirs.get(label).copied(), ours.get(label).copied(), found);
    }
}

/// A value's children by path component: an object's fields by name, or an array's elements by key field or index.
fn children(value: &Value) -> Option<BTreeMap<String, &Value>> {
    if let Some(fields) = value.as_object() {
        return Some(fields.iter().map(|(name, value)| (format!(".{name}"), value)).collect());
    }
    let mut children = BTreeMap::new();
    for (index, element) in value.as_array()?.iter().enumerate() {
        let fields = element.as_object()?;
        let key =
            KEYS.iter().find_map(|key| fields.get(*key)).map(|key| format!("[{}]", notation::print(key)));
        let label = key.filter(|key| !children.contains_key(key)).unwrap_or_else(|| format!("[#{index}]"));
        children.insert(label, element);
    }
    Some(children)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn compare(kafka: &str, plimsoll: &str) -> Vec<String> {
        let found = differences(&notation::parse(kafka).unwrap(), &notation::parse(plimsoll).unwrap());
        found.iter().map(Difference::to_string).collect()
    }

    #[test]
    fn elements_are_matched_by_key_and_messages_are_ignored() {
        let kafka = "{T=[{Name=a} {Name=b ErrorCode=X ErrorMessage=one}]}";
        assert_eq!(
            compare(kafka, "{T=[{Name=b ErrorMessage=two}]}"),
            ["T[b].ErrorCode: X -> -", "T[a]: {Name=a} -> -"]
        );
    }

    #[test]
    fn only_adjacent_redeliveries_are_joined() {
        let acquired = |count: i32, ranges: &[(i32, i32)]| {
            let range = |(first, last): &(i32, i32)| json!({"DeliveryCount": count, "FirstOffset": first, "LastOffset": last});
            json!({"P": [{"AcquiredRecords": Vec::from_iter(ranges.iter().map(range))}]})
        };
        let agree =
            |count, ranges| differences(&acquired(count, ranges), &acquired(count, &[(3, 5)])).is_empty();
        assert!(agree(2, &[(3, 3), (4, 4), (5, 5)]));
        assert!(!agree(2, &[(3, 3), (5, 5)]) && !agree(1, &[(3, 3), (4, 5)]));
    }

    #[test]
    fn a_duplicate_element_and_a_closed_connection_differ() {
        assert_eq!(compare("{T=[{Name=a}]}", "{T=[{Name=a} {Name=a}]}"), ["T[#1]: - -> {Name=a}"]);
        assert_eq!(compare("closed", "{}"), ["response: closed -> {}"]);
    }
}
