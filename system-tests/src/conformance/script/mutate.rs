//! Mutates generated requests by replacing a field with a boundary value.

use rand::Rng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use serde_json::{Value, json};

use super::Request;
use crate::protocol::{Field, Kind, ZERO_UUID};

/// Request fields that are never mutated, because a different value could affect concurrent tests or start background
/// work that no later step waits for. For example, an unknown config operation or a null config value makes Kafka's
/// controller resign. Durations, whose names end in `Ms`, are not mutated either.
const FIXED: [&str; 9] = [
    "Host",
    "Port",
    "Path",
    "ResourceType",
    "ResourceName",
    "AllowAutoTopicCreation",
    "SubscribedTopicRegex",
    "ConfigOperation",
    "Value",
];

const UNKNOWN_UUID: &str = "dW5rbm93bi10b3BpYy1pZA";

/// Replaces one randomly chosen, possibly nested, request field with a boundary value.
pub(super) fn mutate(request: &mut Request, random: &mut impl Rng) {
    mutate_structure(request.api.request, request.version, &mut request.fields, random);
}

fn mutate_structure(parent: &Field, version: i16, value: &mut Value, random: &mut impl Rng) {
    let is_free = |field: &&Field| !FIXED.contains(&field.name) && !field.name.ends_with("Ms");
    let field = parent.children(version).filter(is_free).choose(random);
    let (Some(field), Some(values)) = (field, value.as_object_mut()) else { return };
    let value = values.entry(field.name).or_insert_with(|| field.default());

    let nested = match &mut *value {
        Value::Array(elements) => elements.iter_mut().choose(random),
        other => Some(other),
    };
    let descends = field.kind == Kind::Struct && [true, true, false].choose(random) == Some(&true);
    match nested.filter(|nested| descends && nested.is_object()) {
        Some(nested) => mutate_structure(field, version, nested, random),
        None => {
            let mut candidates = boundaries(field, value);
            // Do not set records to null, because Kafka never responds to such a request.
            let can_be_null = field.is_nullable(version) && field.kind != Kind::Records;
            candidates.extend(can_be_null.then_some(Value::Null));
            if let Some(boundary) = candidates.choose(random) {
                value.clone_from(boundary);
            }
        }
    }
}

fn boundaries(field: &Field, current: &Value) -> Vec<Value> {
    if !field.is_array {
        return element_boundaries(field);
    }
    let elements = current.as_array().cloned().unwrap_or_default();
    let extended = |extra: Value| elements.iter().cloned().chain([extra]).collect();
    // Do not duplicate elements of these lists. Kafka never responds to an AlterConfigs with a duplicate resource,
    // and drops a batch from a Produce with a duplicate partition, which shifts all later offsets.
    let may_repeat = !["Resources", "TopicData", "PartitionData"].contains(&field.name);
    let repeated = elements.first().filter(|_| may_repeat).cloned();
    let extras = repeated.into_iter().chain(element_boundaries(field));
    extras.map(extended).chain([json!([])]).collect()
}

fn element_boundaries(field: &Field) -> Vec<Value> {
    let list = match field.kind {
        Kind::Bool => json!([true, false]),
        // Avoid small producer IDs, which the broker may have assigned to a concurrent test sequence.
        Kind::Int(_) if field.name.starts_with("ProducerId") => json!([-1, i64::MAX]),
        Kind::Int(width) => {
            let max = i64::MAX >> (64 - 8 * width);
            json!([-max - 1, -2, -1, 0, 1, 2, max])
        }
        Kind::Uuid => json!([ZERO_UUID, UNKNOWN_UUID]),
        // Avoid the empty group ID: some APIs accept it, and concurrent tests would then share that group.
        Kind::String if field.name.starts_with("Group") => json!(["@other", "@ ü/", "@x^300"]),
        Kind::String => json!(["", "@other", "@ ü/", "@x^300"]),
        Kind::Bytes => json!(["", "x"]),
        Kind::Records => json!([[], ["x"]]),
        Kind::Uint16 | Kind::Struct => json!([]),
    };
    list.as_array().cloned().unwrap_or_default()
}
