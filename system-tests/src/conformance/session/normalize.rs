//! Normalizes responses by removing the details that may differ between two correct brokers.

use std::ops::Range;

use serde_json::{Map, Value, json};

use super::UNMET;
use super::variables::{Variables, now_ms};
use crate::conformance::broker::Broker;
use crate::conformance::compare::is_key;
use crate::conformance::script::Request;
use crate::protocol::notation;
use crate::protocol::{Field, Kind, ZERO_UUID};

/// Fields whose values may differ between brokers, so only their presence is compared.
const OPAQUE: [&str; 8] = [
    "BrokerEpoch",
    "Documentation",
    "FinalizedFeaturesEpoch",
    "ProducerIdStart",
    "SessionId",
    "SubscriptionId",
    "TotalBytes",
    "UsableBytes",
];
/// The list fields whose order is significant. They are not sorted before comparison.
const ORDERED: [&str; 4] = ["Records", "Headers", "Synonyms", "AcquiredRecords"];
/// The producer IDs that brokers assign: Kafka counts from 0, and Plimsoll from the time in microseconds. Any other is
/// hard-coded in a test case, and compared literally.
const ASSIGNED_PRODUCER_IDS: [Range<i64>; 2] = [0..10_i64.pow(9), 10_i64.pow(15)..10_i64.pow(16)];
const DAY_MS: u64 = 86_400_000;
/// A character that is repeated at least this many times is abbreviated as `x^count`.
const LONG_RUN: usize = 32;

pub(super) struct Normalizer<'a> {
    pub(super) broker: &'a Broker,
    pub(super) variables: &'a Variables,
    pub(super) request: &'a Request,
    /// The source text of the test's steps, used to tell hard-coded IDs from broker-assigned IDs.
    pub(super) literals: &'a str,
}

impl Normalizer<'_> {
    pub(super) fn response(&self, response: &Value) -> Value {
        match response.get(UNMET) {
            Some(last) => json!({UNMET: self.response(last)}),
            None => self.value("", Some(self.request.api.response), response, false),
        }
    }

    fn value(&self, name: &str, field: Option<&Field>, value: &Value, in_assignment: bool) -> Value {
        let in_assignment = in_assignment || name.ends_with("Assignment") || name.ends_with("Tasks");
        match value {
            Value::Object(fields) => self.structure(field, fields, in_assignment),
            // Compare only the number of assigned partitions, because which ones a member gets is unspecified.
            Value::Array(all) if in_assignment && name == "Partitions" => format!("<{}>", all.len()).into(),
            Value::Array(all) => {
                let own = all.iter().filter(|element| !self.is_foreign(element));
                let mut all: Vec<_> =
                    own.map(|element| self.value(name, field, element, in_assignment)).collect();
                if !ORDERED.contains(&name) {
                    all.sort_by_cached_key(notation::print);
                }
                all.into()
            }
            _ if OPAQUE.contains(&name) && !value.is_null() && *value != -1 => "<set>".into(),
            Value::String(text) if field.is_some_and(|field| field.kind == Kind::Uuid) => self.id(text),
            Value::String(text) if name == "MemberId" || name == "Leader" => self.id(text),
            Value::String(text) => self.text(text).into(),
            _ => {
                value.as_i64().and_then(|number| self.number(name, number)).map_or(value.clone(), Value::from)
            }
        }
    }

    fn structure(&self, parent: Option<&Field>, fields: &Map<String, Value>, in_assignment: bool) -> Value {
        let normalized = fields.iter().filter_map(|(name, value)| {
            let field = parent.and_then(|parent| parent.child(name));
            let normalized = self.value(name, field, value, in_assignment);
            let is_default = field.is_some_and(|field| [value, &normalized].contains(&&field.default()));
            let is_kept = (is_key(name) || !is_default) && !self.request.ignored.contains(name);
            is_kept.then(|| (name.clone(), normalized))
        });
        normalized.collect()
    }

    /// Whether a list element, such as a topic or group, was created by another test sequence on the same broker.
    fn is_foreign(&self, element: &Value) -> bool {
        let mut texts = element.as_object().into_iter().flat_map(Map::values).filter_map(Value::as_str);
        if element.is_object() && matches!(self.request.api.name, "ListGroups" | "ListTransactions") {
            // `ListGroups` and `ListTransactions` can return IDs that have no test's name prefix, such as the empty
            // ID. Treat every ID without this test's prefix as belonging to another test.
            return !texts.any(|text| text.starts_with(&self.variables.prefix));
        }
        texts.any(|text| self.variables.is_foreign(text))
    }

    fn id(&self, id: &str) -> Value {
        let text = self.text(id);
        let literal = (id == ZERO_UUID || self.literals.contains(&text)).then_some(text);
        literal.or_else(|| self.variables.name_of(&id.into())).unwrap_or_else(|| "<id>".into()).into()
    }

    fn number(&self, name: &str, number: i64) -> Option<String> {
        if name == "ProducerId" && ASSIGNED_PRODUCER_IDS.iter().any(|ids| ids.contains(&number)) {
            Some(self.variables.name_of(&number.into()).unwrap_or_else(|| "<id>".into()))
        } else if name == "Port" && number == i64::from(self.broker.held.port()) {
            Some("$port".into())
        } else {
            (name.contains("Time") && number.abs_diff(now_ms()) < 2 * DAY_MS).then(|| "<now>".into())
        }
    }

    fn text(&self, text: &str) -> String {
        let mut text = text.replace(&self.variables.prefix, "@");
        for (own, name) in &self.broker.names {
            text = text.replace(own, name);
        }
        let characters: Vec<_> = text.chars().collect();
        let abbreviate = |run: &[char]| match run {
            [first, ..] if run.len() >= LONG_RUN => format!("{first}^{}", run.len()),
            _ => run.iter().collect(),
        };
        characters.chunk_by(|first, second| first == second).map(abbreviate).collect()
    }
}
