//! Conversions between broker ids and openraft's node ids.

use wire::ids::BrokerId;

pub(super) fn raft_id(id: BrokerId) -> u64 {
    id.0.unsigned_abs().into()
}

pub(super) fn broker_id(id: u64) -> BrokerId {
    BrokerId(i32::try_from(id).unwrap_or(i32::MAX))
}
