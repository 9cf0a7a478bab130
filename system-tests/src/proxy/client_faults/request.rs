//! Parses the request fields that client faults match on, such as the API, client ID and topics.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use kafka_protocol::messages::ApiKey;

use super::fault::is_spelling_of;
use super::message::{self, Value};
use super::refusal::refusable_apis;
use crate::protocol::schema::{self, Api, Field};
use crate::proxy::header::Header;

/// The fields that identify a topic in a list of topics.
const TOPIC_FIELDS: [&str; 4] = ["Name", "Topic", "TopicName", "TopicId"];

/// The API definitions, by API key.
static APIS: LazyLock<BTreeMap<i16, &Api>> = LazyLock::new(|| {
    let names = ApiKey::iter().map(|key| format!("{key:?}")).chain(refusable_apis().map(String::from));
    names.filter_map(|name| schema::api(&name)).map(|api| (api.key, api)).collect()
});

/// Kafka's spelling of an API's name, such as `OffsetCommit` for `OFFSET_COMMIT`.
pub(crate) fn api_name(text: &str) -> Option<&'static str> {
    APIS.values().map(|api| api.name).find(|name| is_spelling_of(text, name))
}

/// Whether this API's requests contain a list of topics, so that a fault can filter them by topic.
pub(crate) fn names_topics(api: &str) -> bool {
    fn contains_topics(field: &Field) -> bool {
        (field.is_array && is_topic_list(field.name)) || field.fields.iter().any(contains_topics)
    }
    schema::api(api).is_some_and(|api| contains_topics(api.request))
}

fn is_topic_list(field: &str) -> bool {
    field.contains("Topic") && !field.starts_with("Forgotten")
}

pub(super) struct Request<'a> {
    pub(super) api: &'static Api,
    pub(super) version: i16,
    pub(super) correlation_id: [u8; 4],
    pub(super) client_id: &'a str,
    pub(super) body: Value<'a>,
}

impl<'a> Request<'a> {
    /// Parses a request frame. Returns `None` for a malformed or unknown request, which the broker is left to
    /// reject.
    pub(super) fn parse(frame: &'a [u8]) -> Option<Self> {
        let Header { key, version, correlation_id, client_id, rest } = Header::parse(frame)?;
        let api = *APIS.get(&key)?;
        Some(Self {
            api,
            version,
            correlation_id,
            client_id,
            body: message::decode(api.request, version, rest)?,
        })
    }

    /// Whether the client expects a response. True for every request except Produce with `acks=0`.
    pub(super) fn has_response(&self) -> bool {
        self.api.name != "Produce" || self.body.scalar("Acks") != Some(&[0, 0])
    }

    pub(super) fn is_fetch(&self) -> bool {
        matches!(self.api.name, "Fetch" | "ShareFetch")
    }

    /// Whether this is an incremental fetch, which lists only the partitions that changed in its fetch session.
    pub(super) fn is_incremental_fetch(&self) -> bool {
        let epoch = self.body.scalar("SessionEpoch").or(self.body.scalar("ShareSessionEpoch"));
        self.is_fetch()
            && epoch.and_then(<[u8]>::first_chunk).is_some_and(|epoch| i32::from_be_bytes(*epoch) > 0)
    }

    /// The names or IDs of the topics in the request.
    pub(super) fn topics(&self) -> Vec<&'a [u8]> {
        let mut topics = Vec::new();
        collect_topics(&self.body, &mut topics);
        topics
    }
}

fn collect_topics<'a>(parent: &Value<'a>, topics: &mut Vec<&'a [u8]>) {
    for (name, value) in parent.fields() {
        collect_topics(value, topics);
        for item in value.items() {
            if is_topic_list(name) {
                topics.extend(item.bytes());
                topics.extend(TOPIC_FIELDS.iter().filter_map(|field| item.scalar(field)));
            } else {
                collect_topics(item, topics);
            }
        }
    }
}

/// The name and the id of each topic that a Metadata response describes.
pub(super) fn topic_ids(frame: &[u8], version: i16) -> Option<Vec<(&[u8], &[u8])>> {
    let (_correlation_id, rest) = frame.split_first_chunk::<4>()?;
    let response = message::decode(schema::api("Metadata")?.response, version, rest)?;
    let topics = response.get("Topics")?.items().iter();
    let known = topics.filter(|topic| topic.scalar("ErrorCode") == Some(&[0, 0]));
    known.map(|topic| topic.scalar("Name").zip(topic.scalar("TopicId"))).collect()
}
