//! Waits for a request's asynchronous effects, and stores response values in the test's variables.

use serde_json::Value;

use super::{Client, UNACKNOWLEDGED, Variables, errors};
use crate::conformance::script::Request;
use crate::protocol::notation::select;

/// The APIs whose response may come before the broker has applied the change.
const CHANGING_METADATA: [&str; 12] = [
    "AlterConfigs",
    "AlterPartitionReassignments",
    "BrokerRegistration",
    "CreateAcls",
    "CreatePartitions",
    "CreateTopics",
    "DeleteAcls",
    "DeleteTopics",
    "ElectLeaders",
    "IncrementalAlterConfigs",
    "UnregisterBroker",
    "UpdateFeatures",
];

/// Waits until a request's asynchronous effects are complete, so that the next step sees the same broker state on
/// every run.
pub(super) fn wait(client: &mut Client, request: &Request, fields: &Value) -> anyhow::Result<()> {
    if CHANGING_METADATA.contains(&request.api.name) && fields.get("ValidateOnly") != Some(&Value::Bool(true))
    {
        client.await_metadata()?;
    }
    match (request.api.name, fields.get("TransactionalId")) {
        ("CreateTopics" | "CreatePartitions", _) => client.await_leadership(&select(fields, "Topics.*.Name")),
        ("EndTxn" | "InitProducerId", Some(id @ Value::String(_))) => client.await_transaction(id),
        _ => Ok(()),
    }
}

/// Whether a response has an error that depends on timing alone, and that every client retries.
pub(super) fn is_transient(response: &Value) -> bool {
    errors(response)
        .iter()
        .any(|error| matches!(*error, "CoordinatorLoadInProgress" | "ConcurrentTransactions"))
}

/// Stores values from a successful response in the request's capture variables. Null, -1 or a missing field leaves
/// a variable unchanged.
pub(super) fn capture(variables: &mut Variables, request: &Request, response: &Value) {
    let is_handled = response.is_object() || response == UNACKNOWLEDGED;
    if !is_handled || errors(response).iter().any(|error| *error != "MemberIdRequired") {
        return;
    }
    for (name, source) in &request.captures {
        match source.as_str().filter(|path| path.starts_with(char::is_uppercase)) {
            Some(path) => {
                let found = select(response, path).into_iter().find(|value| !value.is_null() && *value != -1);
                found.into_iter().for_each(|value| variables.capture(name, value, path));
            }
            None => {
                let value = variables.resolve(source);
                if !value.is_null() {
                    variables.set(name, value);
                }
            }
        }
    }
}
