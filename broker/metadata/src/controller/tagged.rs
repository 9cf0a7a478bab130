//! The lists that brokers send as tagged fields of an AssignReplicasToDirs request.

use kafka_protocol::messages::AssignReplicasToDirsRequest;
use wire::ids::{BrokerEpoch, BrokerId};
use wire::records::schema::{Field, Layout, SchemaError};

const LAYOUT: Layout = Layout { version: 0, flexible: true };

/// A request that assigns no replica.
pub(super) fn empty_request(broker: BrokerId, epoch: BrokerEpoch) -> AssignReplicasToDirsRequest {
    AssignReplicasToDirsRequest::default().with_broker_id(broker.0.into()).with_broker_epoch(epoch.0)
}

pub(super) fn attach(
    request: AssignReplicasToDirsRequest,
    tag: i32,
    value: &impl Field,
) -> AssignReplicasToDirsRequest {
    let mut field = Vec::new();
    value.encode(LAYOUT, &mut field);
    request.with_unknown_tagged_field(tag, field.into())
}

pub(super) fn read<T: Field>(
    request: &AssignReplicasToDirsRequest,
    tag: i32,
) -> Result<Option<T>, SchemaError> {
    request.unknown_tagged_fields.get(&tag).map(|field| T::decode(LAYOUT, &mut &**field)).transpose()
}
