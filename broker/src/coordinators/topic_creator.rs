//! Creates the topics that groups need in the background. Failures are kept so that they can be reported in later
//! heartbeat responses.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode as _;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::lifecycle::Controllers;

/// The pause between attempts to create the same topic.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The timeout of an attempt, and the time for which its failure is reported.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The maximum topics and partitions per CreateTopics request, so that the controller accepts it. Any remaining
/// topics of a streams group are created on later heartbeats.
const REQUEST_TOPICS_MAX: usize = 500;
const REQUEST_PARTITIONS_MAX: i64 = 5_000;

/// The maximum number of topics whose creation attempts are tracked. Further topics wait.
const ATTEMPTS_MAX: usize = 20_000;

#[derive(Debug)]
struct Attempt {
    retry_at: Instant,
    failure: Option<String>,
}

/// Sends CreateTopics requests to the controller. At most one attempt per topic is in flight, however many group
/// members need the topic.
#[derive(Debug)]
pub(crate) struct TopicCreator {
    controllers: Arc<Controllers>,
    attempts: Mutex<HashMap<TopicName, Attempt>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl TopicCreator {
    pub(super) fn new(
        controllers: Arc<Controllers>,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Arc<Self> {
        Arc::new(Self { controllers, attempts: Mutex::default(), tasks, stop })
    }

    /// Starts creating `topics` in the background, except those in flight or backing off. Returns each topic whose
    /// last attempt failed, with the reason.
    pub(crate) fn create(self: &Arc<Self>, topics: Vec<CreatableTopic>) -> Vec<String> {
        let controllers = Arc::clone(&self.controllers);
        self.create_by(topics, move |request| async move {
            controllers.call(request).await.map_err(|error| error.to_string())
        })
    }

    /// Like [`create`](Self::create), but with a custom `send`, for example to forward as the client's
    /// principal.
    pub(crate) fn create_by<F>(
        self: &Arc<Self>,
        topics: Vec<CreatableTopic>,
        send: impl FnOnce(CreateTopicsRequest) -> F + Send + 'static,
    ) -> Vec<String>
    where
        F: Future<Output = Result<CreateTopicsResponse, String>> + Send + 'static,
    {
        if topics.is_empty() {
            return Vec::new();
        }
        let now = Instant::now();
        let mut attempts = self.attempts.lock();
        attempts.retain(|_, attempt| attempt.retry_at + TIMEOUT > now);
        let mut due = Vec::new();
        let mut partitions = 0;
        let mut failures = Vec::new();
        for topic in topics {
            let known = attempts.get(&topic.name);
            let failure = known.and_then(|attempt| attempt.failure.clone());
            failures.extend(failure.iter().map(|failure| format!("{} ({failure})", topic.name.0)));
            let has_room = due.len() < REQUEST_TOPICS_MAX
                && partitions + i64::from(topic.num_partitions) <= REQUEST_PARTITIONS_MAX;
            if known.map_or(attempts.len() < ATTEMPTS_MAX, |attempt| attempt.retry_at <= now)
                && (has_room || due.is_empty())
            {
                attempts.insert(topic.name.clone(), Attempt { retry_at: now + TIMEOUT, failure });
                partitions += i64::from(topic.num_partitions);
                due.push(topic);
            }
        }
        if !due.is_empty() {
            let creator = Arc::clone(self);
            self.tasks
                .spawn(async move { creator.stop.run_until_cancelled(creator.attempt(due, send)).await });
        }
        failures
    }

    async fn attempt<F>(&self, topics: Vec<CreatableTopic>, send: impl FnOnce(CreateTopicsRequest) -> F)
    where
        F: Future<Output = Result<CreateTopicsResponse, String>>,
    {
        let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
        let timeout_ms = i32::try_from(TIMEOUT.as_millis()).unwrap_or(i32::MAX);
        let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(timeout_ms);
        match send(request).await {
            Ok(response) => {
                for topic in response.topics {
                    let error =
                        topic.error_code.err().filter(|error| *error != ResponseError::TopicAlreadyExists);
                    let reason = |error: ResponseError| {
                        topic.error_message.map_or(error.to_string(), |text| text.to_string())
                    };
                    self.record(topic.name, error.map(reason));
                }
            }
            Err(error) => names.into_iter().for_each(|name| self.record(name, Some(error.clone()))),
        }
    }

    fn record(&self, name: TopicName, failure: Option<String>) {
        if let Some(reason) = &failure {
            tracing::warn!(topic = name.as_str(), reason, "cannot create a topic for a group");
        }
        self.attempts.lock().insert(name, Attempt { retry_at: Instant::now() + RETRY_INTERVAL, failure });
    }
}
