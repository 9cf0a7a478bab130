//! The addresses that brokers advertise.

use kafka_protocol::messages::MetadataRequest;

use super::{Operator, OperatorError};

impl Operator {
    /// The advertised host of broker `node`, or `None` if it is fenced.
    pub(crate) fn advertised_host(&self, node: i32) -> Result<Option<String>, OperatorError> {
        let brokers = self.call_any(&MetadataRequest::default().with_topics(Some(Vec::new())), 12)?.brokers;
        Ok(brokers.iter().find(|broker| broker.node_id.0 == node).map(|broker| broker.host.to_string()))
    }
}
