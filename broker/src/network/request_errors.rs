//! Counts the errors in responses by API and code, and logs them with client and partition.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use metadata::MetadataImage;
use parking_lot::Mutex;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use wire::ids::TopicId;

use super::error_codes::{ErrorCodes, Subject};
use super::{Api, RequestContext};

/// The maximum number of characters logged of a client-supplied string.
const TEXT_MAX: usize = 255;

/// Counts the error codes in a broker's or controller's responses. Responses without errors take no lock.
pub(crate) struct RequestErrors {
    apis: &'static [Api],
    /// Counts by API key and error code. The protocol has few of each, so the map stays small.
    counts: Mutex<BTreeMap<(i16, i16), u64>>,
    /// Resolves topic ids to names for the log.
    image: Box<dyn Fn() -> Arc<MetadataImage> + Send + Sync>,
}

impl RequestErrors {
    pub(crate) fn new(
        apis: &'static [Api],
        image: impl Fn() -> Arc<MetadataImage> + Send + Sync + 'static,
    ) -> Arc<Self> {
        use ResponseError::{KafkaStorageError, NotEnoughReplicas, UnknownServerError};
        // Export the counters that alerts rely on with an initial value of 0. If a series first appeared with the
        // value 1, Prometheus would see no increase, and the alert would miss the first error.
        let of_records = apis.iter().filter(|api| ["Produce", "Fetch"].contains(&api.name()));
        let alerted = [KafkaStorageError, NotEnoughReplicas, UnknownServerError];
        let counts = of_records.flat_map(|api| alerted.map(|error| ((api.key, error.code()), 0)));
        Arc::new(Self { apis, counts: Mutex::new(counts.collect()), image: Box::new(image) })
    }

    /// Counts each error of a response, and logs one of them.
    pub(crate) fn record(&self, context: &RequestContext, response: &impl ErrorCodes) {
        let mut counts = None;
        let mut logged = None;
        let mut total = 0;
        response.each_error(&mut |code, subject| {
            let counts = counts.get_or_insert_with(|| self.counts.lock());
            *counts.entry((context.api_key, code)).or_default() += 1;
            total += 1;
            let is_routine = is_routine(self.api(context.api_key), code);
            if logged.is_none_or(|(_, _, was_routine)| was_routine && !is_routine) {
                logged = Some((code, subject, is_routine));
            }
        });
        drop(counts);
        if let Some((code, subject, is_routine)) = logged {
            self.log(context, code, subject, is_routine, total);
        }
    }

    fn log(&self, context: &RequestContext, code: i16, subject: Subject<'_>, is_routine: bool, total: usize) {
        macro_rules! log {
            ($level:ident) => {
                tracing::$level!(
                    // Log outside the request's span, because this line already includes the span's fields.
                    parent: None,
                    api = self.api(context.api_key),
                    error = error_name(code),
                    client = context.client_id.as_deref().map(shortened),
                    principal = context.principal.to_string(),
                    peer = %context.peer,
                    partition = subject.partition.and_then(|index| Some(format!("{}-{index}", self.topic(subject)?))),
                    topic = subject.partition.is_none().then(|| self.topic(subject)).flatten(),
                    reason = Some(subject.message).filter(|message| !message.is_empty()),
                    errors = (total > 1).then_some(total),
                    "request failed"
                )
            };
        }
        if is_routine { log!(debug) } else { log!(info) }
    }

    fn topic(&self, subject: Subject<'_>) -> Option<String> {
        if !subject.topic.is_empty() {
            return Some(shortened(subject.topic).to_owned());
        }
        let id = (!subject.topic_id.is_nil()).then_some(TopicId(subject.topic_id))?;
        Some((self.image)().topic_by_id(id).map_or_else(|| id.to_string(), |topic| topic.name.to_string()))
    }

    fn api(&self, key: i16) -> &'static str {
        self.apis.iter().find(|api| api.key == key).map_or("", Api::name)
    }

    pub(crate) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Errors in responses, by `api` and `error`; each partition's error counts";
        let mut family = encoder.encode_descriptor("request_errors", help, None, MetricType::Counter)?;
        let counts = self.counts.lock().clone();
        counts.into_iter().try_for_each(|((api, code), count)| {
            let labels = [("api", self.api(api).to_owned()), ("error", error_name(code))];
            family.encode_family(&labels)?.encode_counter::<NoLabelSet, _, u64>(&count, None)
        })
    }
}

/// Truncates a client-supplied string to `TEXT_MAX` characters for logging.
pub(super) fn shortened(text: &str) -> &str {
    text.char_indices().nth(TEXT_MAX).and_then(|(end, _)| text.get(..end)).unwrap_or(text)
}

/// Kafka's name of an error, such as `NOT_ENOUGH_REPLICAS`. Falls back to the numeric code if kafka-protocol does
/// not know it.
fn error_name(code: i16) -> String {
    let error = match ResponseError::try_from_code(code) {
        None | Some(ResponseError::Unknown(_)) => return code.to_string(),
        Some(error) => format!("{error:?}"),
    };
    let mut name = String::new();
    for letter in error.chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// Whether an error is normal in a healthy cluster, and clients recover from it on their own.
fn is_routine(api: &str, code: i16) -> bool {
    use ResponseError::*;
    match ResponseError::try_from_code(code) {
        Some(UnknownTopicOrPartition | UnknownTopicId) => api != "Produce",
        Some(
            LeaderNotAvailable
            | NotLeaderOrFollower
            | FencedLeaderEpoch
            | UnknownLeaderEpoch
            | OffsetNotAvailable
            | NotController
            | NotCoordinator
            | CoordinatorNotAvailable
            | CoordinatorLoadInProgress
            | MemberIdRequired
            | RebalanceInProgress
            | ConcurrentTransactions
            | UnstableOffsetCommit
            | FetchSessionIdNotFound
            | InvalidFetchSessionEpoch
            | ShareSessionNotFound
            | InvalidUpdateVersion
            | IneligibleReplica
            | NewLeaderElected
            | ElectionNotNeeded
            | TopicAlreadyExists,
        ) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_kafkas_names() {
        let names = [-1, 19, 56, 30_000].map(error_name);
        assert_eq!(names, ["UNKNOWN_SERVER_ERROR", "NOT_ENOUGH_REPLICAS", "KAFKA_STORAGE_ERROR", "30000"]);
    }

    #[test]
    fn a_long_text_is_cut_between_characters() {
        assert_eq!(shortened(&"é".repeat(300)), "é".repeat(TEXT_MAX));
        assert_eq!(shortened("short"), "short");
    }
}
