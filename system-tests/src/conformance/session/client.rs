//! The test runner's housekeeping requests, which warm up the broker, wait for asynchronous effects and clean up.
//! Their responses are not compared.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use super::{RESPONSE_TIMEOUT, Variables, errors};
use crate::conformance::cluster::LEADER;
use crate::protocol::Connection;
use crate::protocol::notation::{self, select};
use crate::wait;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A connection for the test runner's housekeeping requests. To wait for metadata propagation, it changes a config of
/// a dedicated topic, `marker_topic`, and polls until the broker reports the new value.
pub(crate) struct Client {
    address: SocketAddr,
    connection: Connection,
    marker_topic: String,
    marker: i64,
}

impl Client {
    /// Connects to a broker without creating `marker_topic`. Do not call `await_metadata` on the returned client,
    /// because it needs that topic.
    pub(crate) fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        let marker_topic = format!("{}marker", Variables::new().prefix);
        Ok(Self {
            address,
            connection: Connection::open(address, RESPONSE_TIMEOUT)?,
            marker_topic,
            marker: 1,
        })
    }

    pub(crate) fn open(address: SocketAddr) -> anyhow::Result<Self> {
        let mut client = Self::connect(address)?;
        let topic = json!({
            "Name": client.marker_topic,
            "NumPartitions": -1,
            "ReplicationFactor": -1,
            "Assignments": [{"BrokerIds": [LEADER]}],
        });
        client.call_until("CreateTopics", 4, &json!({"Topics": [topic]}), |response| {
            errors(response).is_empty()
        })?;
        Ok(client)
    }

    /// Connects to a broker that has restarted, and waits until it serves its partitions.
    pub(crate) fn reconnect(&mut self) -> anyhow::Result<()> {
        self.connection = Connection::open(self.address, RESPONSE_TIMEOUT)?;
        self.await_metadata()?;

        let names = self.topic_names()?;
        self.await_leadership(&names)
    }

    pub(crate) fn call(&mut self, name: &str, version: i16, fields: &Value) -> anyhow::Result<Value> {
        let response = self.connection.call_json(name, version, fields);
        response.with_context(|| format!("calling {name} {}", notation::print(fields)))
    }

    pub(crate) fn call_until(
        &mut self,
        name: &str,
        version: i16,
        fields: &Value,
        is_done: impl Fn(&Value) -> bool,
    ) -> anyhow::Result<()> {
        let started = Instant::now();
        for attempt in 1.. {
            let response = self.call(name, version, fields)?;
            if is_done(&response) {
                break;
            }
            ensure!(!wait::is_interrupted(), "interrupted");
            ensure!(started.elapsed() < wait::TIMEOUT, "{name} still returns {}", notation::print(&response));
            std::thread::sleep(POLL_INTERVAL * attempt.min(20));
        }
        Ok(())
    }

    /// Waits until the broker has applied all metadata changes so far, by changing a topic config and polling for the
    /// new value. A broker exposes a metadata update before it has finished applying it, so this is done twice:
    /// seeing the second change proves that everything up to the first has been applied.
    pub(crate) fn await_metadata(&mut self) -> anyhow::Result<()> {
        for _ in 0..2 {
            self.marker += 1;
            let topic = self.marker_topic.clone();
            let marker = Value::from(self.marker.to_string());
            let configs = json!([{"Name": "retention.ms", "Value": marker}]);
            let alter =
                json!({"Resources": [{"ResourceType": 2, "ResourceName": topic, "Configs": configs}]});
            self.call_until("IncrementalAlterConfigs", 1, &alter, |response| errors(response).is_empty())?;
            let resource =
                json!({"ResourceType": 2, "ResourceName": topic, "ConfigurationKeys": ["retention.ms"]});
            self.call_until("DescribeConfigs", 4, &json!({"Resources": [resource]}), |response| {
                select(response, "Results.0.Configs.0.Value").contains(&marker)
            })?;
        }
        Ok(())
    }

    /// Waits until the broker serves the partitions that it leads in the topics `names`. Waiting for metadata is
    /// not enough, because Plimsoll creates partition logs asynchronously.
    pub(super) fn await_leadership(&mut self, names: &[Value]) -> anyhow::Result<()> {
        let topics = select(&self.call("Metadata", 4, &json!({"Topics": null}))?, "Topics.*");
        let marker = topics.iter().find(|topic| select(topic, "Name") == [self.marker_topic.as_str()]);
        let node = marker.map(|topic| select(topic, "Partitions.0.LeaderId")).unwrap_or_default();
        let listing = |topic: &Value| {
            let led = select(topic, "Partitions.*").into_iter().filter(|it| select(it, "LeaderId") == node);
            let led = led.map(|it| json!({"PartitionIndex": it.get("PartitionIndex"), "Timestamp": -2}));
            json!({"Name": topic.get("Name"), "Partitions": Vec::from_iter(led)})
        };
        let named = topics.iter().filter(|topic| topic.get("Name").is_some_and(|name| names.contains(name)));
        let request = json!({"ReplicaId": -1, "Topics": Vec::from_iter(named.map(listing))});
        self.call_until("ListOffsets", 4, &request, |response| {
            !errors(response).contains(&"NotLeaderOrFollower")
        })
    }

    /// Waits until the markers of an ended transaction are written.
    pub(super) fn await_transaction(&mut self, id: &Value) -> anyhow::Result<()> {
        self.call_until("DescribeTransactions", 0, &json!({"TransactionalIds": [id]}), |response| {
            let states = select(response, "TransactionStates.0.TransactionState");
            !states.iter().any(|state| notation::text(state).starts_with("Prepare"))
        })
    }

    /// Deletes the topics whose names start with `prefix`, so that topics do not accumulate on a broker that many
    /// tests share.
    pub(super) fn delete_topics(&mut self, prefix: &str) -> anyhow::Result<()> {
        let mut names = self.topic_names()?;
        names.retain(|name| notation::text(name).starts_with(prefix));
        if !names.is_empty() {
            self.call("DeleteTopics", 5, &json!({"TopicNames": names, "TimeoutMs": 30_000}))?;
        }
        Ok(())
    }

    fn topic_names(&mut self) -> anyhow::Result<Vec<Value>> {
        Ok(select(&self.call("Metadata", 4, &json!({"Topics": null}))?, "Topics.*.Name"))
    }
}
