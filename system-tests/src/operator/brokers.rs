//! The addresses that brokers advertise.

use kafka_protocol::messages::MetadataRequest;

use super::{Operator, OperatorError};

impl Operator {
    /// The host to which the cluster sends the clients of broker `node`, unless that broker is fenced.
    pub(crate) fn advertised_host(&self, node: i32) -> Result<Option<String>, OperatorError> {
        let brokers = self.ask_any(&MetadataRequest::default().with_topics(Some(Vec::new())), 12)?.brokers;
        Ok(brokers.iter().find(|broker| broker.node_id.0 == node).map(|broker| broker.host.to_string()))
    }
}
