//! Decides which faults to inject into each client request. Does no I/O.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::fault::{ClientFault, Effect};
use super::refusal;
use super::request::{Request, topic_ids};
use crate::protocol::CLIENT_ID;
use crate::proxy::frames::Handling;

/// The maximum number of topics tracked for one fetch session.
const SESSION_TOPICS_MAX: usize = 10_000;

/// The client faults of a cluster, in the order in which they were added.
#[derive(Debug, Default)]
pub(crate) struct Rules {
    rules: Vec<Rule>,
    /// Topic IDs by name, learned from Metadata responses. Newer request versions identify topics only by ID.
    topic_ids: HashMap<Vec<u8>, Vec<u8>>,
}

#[derive(Debug)]
struct Rule {
    fault: ClientFault,
    /// The nodes on which the fault is still active.
    nodes: Vec<i32>,
    matched: u64,
    hits: Arc<AtomicU64>,
}

/// A guard that increments a fault's count of affected requests when it is dropped. For a `LoseResponse` fault, the
/// proxy holds the guard until the broker responds, so that the request is not counted before the broker has handled
/// it.
#[derive(Debug)]
struct Hit(Arc<AtomicU64>);

impl Drop for Hit {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[derive(Debug, Default)]
pub(super) struct Decision {
    pub(super) handling: Handling,
    pub(super) latency: Duration,
    /// Whether this request ended a fault by reaching the fault's limit of `count` affected requests.
    pub(super) ends_fault: bool,
}

/// The state of one client connection.
pub(super) struct Connection {
    node: i32,
    /// The names or IDs of the topics in the connection's fetch session.
    session_topics: BTreeSet<Vec<u8>>,
}

impl Connection {
    pub(super) const fn new(node: i32) -> Self {
        Self { node, session_topics: BTreeSet::new() }
    }

    /// The names or ids of the topics that a request concerns.
    fn topics<'a>(&'a mut self, request: &Request<'a>) -> Vec<&'a [u8]> {
        if !request.is_fetch() {
            return request.topics();
        }
        if !request.is_incremental_fetch() {
            self.session_topics.clear();
        }
        let capacity = SESSION_TOPICS_MAX - self.session_topics.len();
        self.session_topics.extend(request.topics().into_iter().take(capacity).map(Vec::from));
        self.session_topics.iter().map(Vec::as_slice).collect()
    }
}

impl Rules {
    pub(crate) fn add(&mut self, fault: ClientFault, nodes: &[i32]) {
        self.rules.push(Rule { fault, nodes: nodes.to_vec(), matched: 0, hits: Arc::default() });
    }

    /// Ends every fault on these nodes.
    pub(crate) fn remove(&mut self, nodes: &[i32]) {
        self.rules.iter_mut().for_each(|rule| rule.nodes.retain(|node| !nodes.contains(node)));
    }

    /// The faults that have not ended, each with its nodes.
    pub(crate) fn in_effect(&self) -> impl Iterator<Item = (&ClientFault, &[i32])> {
        self.rules
            .iter()
            .filter(|rule| !rule.nodes.is_empty())
            .map(|rule| (&rule.fault, rule.nodes.as_slice()))
    }

    /// Every fault that was ever added, with the number of requests that it has affected.
    pub(crate) fn hits(&self) -> Vec<(ClientFault, u64)> {
        self.rules.iter().map(|rule| (rule.fault.clone(), rule.hits.load(Ordering::Relaxed))).collect()
    }

    pub(super) fn learn_topic_ids(&mut self, metadata_response: &[u8], version: i16) {
        for (name, id) in topic_ids(metadata_response, version).unwrap_or_default() {
            self.topic_ids.insert(name.into(), id.into());
        }
    }

    /// Decides which faults apply to a request. All matching delays are added together. If several faults of other
    /// kinds trigger, only the one that was added first applies.
    pub(super) fn decide(&mut self, connection: &mut Connection, request: &Request<'_>) -> Decision {
        let mut decision = Decision::default();
        // Never inject faults into the test runner's own requests, which monitor the cluster and produce the test
        // input.
        if request.client_id.starts_with(CLIENT_ID) {
            return decision;
        }

        let node = connection.node;
        let topics = connection.topics(request);
        let concerns = |topic: &String| {
            let id = self.topic_ids.get(topic.as_bytes());
            topics.contains(&topic.as_bytes()) || id.is_some_and(|id| topics.contains(&id.as_slice()))
        };
        for rule in &mut self.rules {
            if rule.selects(node, request) && rule.fault.topic.as_ref().is_none_or(concerns) {
                rule.apply(request, &mut decision);
            }
        }
        decision
    }
}

impl Rule {
    fn selects(&self, node: i32, request: &Request<'_>) -> bool {
        let ClientFault { apis, client_id, .. } = &self.fault;
        self.nodes.contains(&node)
            && (apis.is_empty() || apis.contains(&request.api.name))
            && client_id.as_ref().is_none_or(|pattern| matches_pattern(pattern, request.client_id))
    }

    fn apply(&mut self, request: &Request<'_>, decision: &mut Decision) {
        let is_undecided = matches!(decision.handling, Handling::Forward);
        let is_applicable = match self.fault.effect {
            Effect::Delay(_) => request.has_response(),
            Effect::LoseResponse => is_undecided && request.has_response(),
            Effect::Reset | Effect::Fail(_) => is_undecided,
        };
        if !is_applicable {
            return;
        }
        if !(self.matched + 1).is_multiple_of(self.fault.every.into()) {
            self.matched += 1;
            return;
        }

        match self.fault.effect {
            Effect::Delay(latency) => decision.latency += latency,
            Effect::Reset => decision.handling = Handling::Reset,
            Effect::LoseResponse => {
                decision.handling = Handling::LoseResponse(Box::new(Hit(Arc::clone(&self.hits))))
            }
            // Close the connection, as a broker does when a request with `acks=0` fails.
            Effect::Fail(_) if !request.has_response() => decision.handling = Handling::Reset,
            // Fetch errors are per partition, but an incremental fetch omits partitions. End the fetch session,
            // and inject the error into the full fetch that follows.
            Effect::Fail(_) if request.api.name == "Fetch" && request.is_incremental_fetch() => {
                decision.handling =
                    refusal::end_fetch_session(request).map_or(Handling::Reset, Handling::Respond);
                return;
            }
            Effect::Fail(error) => match refusal::refuse(request, error) {
                Some(frame) => decision.handling = Handling::Respond(frame),
                None => return,
            },
        }

        self.matched += 1;
        if self.fault.effect != Effect::LoseResponse {
            self.hits.fetch_add(1, Ordering::Relaxed);
        }
        if self
            .fault
            .count
            .is_some_and(|count| self.matched >= u64::from(count) * u64::from(self.fault.every))
        {
            self.nodes.clear();
            decision.ends_fault = true;
        }
    }
}

/// Whether `text` matches a pattern in which `*` stands for any text.
pub(super) fn matches_pattern(pattern: &str, text: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, suffix) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(text) = text.strip_prefix(prefix).and_then(|text| text.strip_suffix(suffix)) else {
        return false;
    };
    middle.split('*').try_fold(text, |text, part| Some(text.split_once(part)?.1)).is_some()
}
