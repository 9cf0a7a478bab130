//! Runs the steps of one conformance test against one broker.

mod client;
mod effects;
mod normalize;
mod variables;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use super::broker::Broker;
use super::cluster::TestCluster;
use super::script::{Action, Listener, Operation, Request, Step};
use crate::protocol::notation::select;
use crate::protocol::{self, Connection, Endpoint};
use crate::wait;
pub(super) use client::Client;
use normalize::Normalizer;
pub(super) use variables::{PREDEFINED, Variables};

/// The timeout for a response that the broker does not delay on purpose. It allows for a busy machine.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The outcome recorded for a request that the broker has not responded to yet.
const PENDING: &str = "pending";
/// The outcome recorded for a request whose connection the broker closed.
const CLOSED: &str = "closed";
/// The JSON key under which the last response is recorded when a request's `until` condition times out.
pub(super) const UNMET: &str = "Unmet";
/// How long to wait for the response to an asynchronous request before recording the request as pending. A longer
/// timeout applies if Kafka is known to have responded at this step.
const PENDING_AFTER: Duration = Duration::from_millis(150);
/// How long to wait before recording a request as pending in a cluster test whose expected outcome is unknown. It is
/// longer than [`PENDING_AFTER`] because these tests restart Kafka, and a cold JVM responds slowly.
const PENDING_ON_CLUSTER_AFTER: Duration = Duration::from_millis(500);
/// How long to retry a request until its `until` condition is met. Also the timeout for an asynchronous response that
/// is expected to arrive.
const UNTIL_TIMEOUT: Duration = Duration::from_secs(20);
const REPEAT_INTERVAL: Duration = Duration::from_millis(25);
/// Stands for the response to an `acks=0` Produce that succeeded.
const UNACKNOWLEDGED: &str = "unacknowledged";

type ConnectionName = (Listener, Option<Ipv4Addr>, Option<String>);

/// Runs the steps, and returns a normalized response or a word such as `closed` for each.
///
/// When running against Plimsoll, `expected` holds Kafka's outcome for each step. It is used only to decide how long
/// to wait for each response, and may be empty.
pub(super) fn run(
    broker: &Broker,
    client: &mut Client,
    cluster: Option<&mut TestCluster>,
    steps: &[Step],
    expected: &[Value],
) -> anyhow::Result<Vec<Value>> {
    let mut session = Session::new(broker, client, cluster, steps);
    let mut outcomes = Vec::new();
    for (index, step) in steps.iter().enumerate() {
        ensure!(!wait::is_interrupted(), "interrupted");
        let timeout = match expected.get(index) {
            Some(outcome) if outcome != PENDING => UNTIL_TIMEOUT,
            None if session.cluster.is_some() => PENDING_ON_CLUSTER_AFTER,
            _ => PENDING_AFTER,
        };
        let outcome = session.step(step, timeout);
        outcomes.push(outcome.with_context(|| format!("{}: {step}", step.origin))?);
    }

    if let Some(cluster) = session.cluster {
        cluster.restore(session.client)?;
    }
    session.client.delete_topics(&session.variables.prefix)?;
    Ok(outcomes)
}

/// The names of the errors anywhere in a response.
pub(super) fn errors(value: &Value) -> Vec<&str> {
    match value {
        Value::Array(elements) => elements.iter().flat_map(errors).collect(),
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, value)| match value {
                Value::String(error) if name.ends_with("ErrorCode") => vec![error.as_str()],
                other => errors(other),
            })
            .collect(),
        _ => Vec::new(),
    }
}

struct Session<'a> {
    broker: &'a Broker,
    client: &'a mut Client,
    cluster: Option<&'a mut TestCluster>,
    variables: Variables,
    literals: String,
    connections: BTreeMap<ConnectionName, Connection>,
    /// The unanswered request of each named connection.
    outstanding: BTreeMap<String, &'a Request>,
}

impl<'a> Session<'a> {
    fn new(
        broker: &'a Broker,
        client: &'a mut Client,
        cluster: Option<&'a mut TestCluster>,
        steps: &[Step],
    ) -> Self {
        let mut variables = Variables::new();
        for (own, name) in &broker.names {
            variables.set(name.trim_start_matches('$'), own.as_str().into());
        }
        variables.set("host", broker.held.ip().to_string().into());
        variables.set("port", broker.held.port().into());
        let literals = steps.iter().map(Step::to_string).collect();
        Self {
            broker,
            client,
            cluster,
            variables,
            literals,
            connections: BTreeMap::new(),
            outstanding: BTreeMap::new(),
        }
    }

    /// Runs one step. A request on a named connection is recorded as pending if no response arrives within
    /// `timeout`.
    fn step(&mut self, step: &'a Step, timeout: Duration) -> anyhow::Result<Value> {
        let (request, response) = match &step.action {
            Action::Send(request @ Request { connection: None, .. }) => (request, self.call(request)?),
            Action::Send(request) => {
                self.send(request)?;
                (request, self.receive_held(request, timeout)?)
            }
            Action::Await(name) | Action::Poll(name) => {
                let Some(request) = self.outstanding.remove(name) else { return Ok("idle".into()) };
                let timeout = if matches!(step.action, Action::Await(_)) { UNTIL_TIMEOUT } else { timeout };
                (request, self.receive_held(request, timeout)?)
            }
            Action::Operate(operation) => {
                self.operate(*operation)?;
                return Ok("done".into());
            }
        };
        effects::capture(&mut self.variables, request, &response);
        let Self { broker, variables, literals, .. } = self;
        Ok(Normalizer { broker, variables, request, literals }.response(&response))
    }

    fn operate(&mut self, operation: Operation) -> anyhow::Result<()> {
        let cluster = self.cluster.as_mut().context("the sequence does not run on a cluster")?;
        cluster.apply(operation, self.client)?;

        if operation == Operation::Stop {
            self.connections.clear();
            self.outstanding.clear();
        }
        Ok(())
    }

    /// Retries a request until the response meets its `until` condition and has no transient error. Also waits for
    /// the request to take effect.
    fn call(&mut self, request: &Request) -> anyhow::Result<Value> {
        let started = Instant::now();
        loop {
            let fields = self.send(request)?;
            let response = if request.api.name == "Produce" && fields.get("Acks").is_none_or(|acks| acks == 0)
            {
                self.receive_nothing(request)?
            } else {
                self.receive(request, RESPONSE_TIMEOUT)
            };
            if response == PENDING {
                self.connections.remove(&connection_name(request));
            }

            // Do not wait for the request to take effect while the brokers are stopped: they apply it on restart.
            if !self.cluster.as_ref().is_some_and(|cluster| cluster.is_stopped()) {
                effects::wait(self.client, request, &fields)?;
            }

            let holds = |(path, value): &(String, Value)| {
                select(&response, path).contains(&self.variables.resolve(value))
            };
            if !response.is_object() || request.until.iter().all(holds) && !effects::is_transient(&response) {
                return Ok(response);
            }
            if started.elapsed() > UNTIL_TIMEOUT || wait::is_interrupted() {
                return Ok(json!({UNMET: response}));
            }
            std::thread::sleep(REPEAT_INTERVAL);
        }
    }

    /// Sends a request and returns its fields with variables resolved. If the connection still has a pending
    /// request, reconnects first, like a client that timed out.
    fn send(&mut self, request: &Request) -> anyhow::Result<Value> {
        let mut fields = self.variables.resolve(&request.fields);
        variables::confine_endpoints(&mut fields, self.broker.held);
        let frame = protocol::encode_request(request.api, request.version, &fields)?;
        if request.connection.as_ref().is_some_and(|name| self.outstanding.remove(name).is_some()) {
            self.connections.remove(&connection_name(request));
        }
        let connection = match self.connections.entry(connection_name(request)) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let endpoint =
                    Endpoint { source: request.source, ..self.broker.address(request.listener).into() };
                entry.insert(Connection::open(endpoint, RESPONSE_TIMEOUT)?)
            }
        };
        // Ignore a write error, because `receive` reports a closed connection.
        let _ = connection.send_frame(&frame);
        Ok(fields)
    }

    fn receive(&mut self, request: &Request, timeout: Duration) -> Value {
        let name = connection_name(request);
        let Some(connection) = self.connections.get_mut(&name) else { return CLOSED.into() };
        if connection.is_silent_for(timeout) {
            return PENDING.into();
        }
        let failure = match connection.receive_frame() {
            Err(_) => CLOSED.to_owned(),
            Ok(frame) => match protocol::decode_response(request.api, request.version, &frame) {
                Ok(response) => return response,
                Err(error) => format!("undecodable: {error:#}"),
            },
        };
        self.connections.remove(&name);
        failure.into()
    }

    fn receive_held(&mut self, request: &'a Request, timeout: Duration) -> anyhow::Result<Value> {
        let mut response = self.receive(request, timeout);
        if response == PENDING {
            // Before declaring the request pending, make a round trip through the group coordinator and check again.
            // This gives a heavily loaded broker more time to respond.
            self.client.call("ListGroups", 4, &json!({"StatesFilter": ["Dead"]}))?;
            response = self.receive(request, REPEAT_INTERVAL);
        }
        if response == PENDING {
            self.outstanding.extend(request.connection.clone().map(|name| (name, request)));
        }
        Ok(response)
    }

    /// Checks the result of an `acks=0` Produce. A broker reports failure by closing the connection, so this sends
    /// ApiVersions to see whether the connection is still open.
    fn receive_nothing(&mut self, produce: &Request) -> anyhow::Result<Value> {
        let api = protocol::api("ApiVersions").context("there is no API ApiVersions")?;
        let probe = Request { api, version: 0, fields: json!({}), ..produce.clone() };
        self.send(&probe)?;
        let response = self.receive(&probe, RESPONSE_TIMEOUT);
        Ok(if response.is_object() { UNACKNOWLEDGED.into() } else { response })
    }
}

fn connection_name(request: &Request) -> ConnectionName {
    (request.listener, request.source, request.connection.clone())
}
