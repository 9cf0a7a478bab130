//! The requests of transactional producers, and of the coordinators that end their transactions.

pub(super) mod add_offsets;
pub(super) mod add_partitions;
pub(super) mod describe;
pub(super) mod end;
pub(super) mod init_producer_id;
pub(super) mod list;
pub(super) mod offset_commit;
pub(super) mod verification;
pub(super) mod write_markers;

use coordinator::journal::{Millis, Producer, Reply};
use coordinator::transaction::{Answer, Transactions};
use kafka_protocol::ResponseError;
use wire::ids::{ProducerEpoch, ProducerId};

use crate::api::broker::Broker;
use crate::api::broker::group::await_write;

fn producer(id: kafka_protocol::messages::ProducerId, epoch: i16) -> Producer {
    Producer { id: ProducerId(id.0), epoch: ProducerEpoch(epoch) }
}

/// Runs `step` on a transactional id's coordinator, and returns its result at once.
fn with_coordinator<T>(
    broker: &Broker,
    id: &str,
    step: impl FnOnce(&Transactions) -> T,
) -> Result<T, ResponseError> {
    if id.is_empty() {
        return Err(ResponseError::InvalidRequest);
    }
    broker.coordinators.with_transactions(id, |transactions, _| step(transactions)).map_err(not_found)
}

/// Runs `step` on a transactional id's coordinator, and awaits its commit.
async fn call_coordinator(
    broker: &Broker,
    id: &str,
    step: impl FnOnce(&mut Transactions, Reply<Answer>, Millis),
) -> Answer {
    if id.is_empty() {
        return Err(ResponseError::InvalidRequest);
    }
    let written = async { broker.coordinators.ask_transactions(id, step).await.map_err(not_found) };
    await_write(broker, written).await?
}

/// Maps COORDINATOR_NOT_AVAILABLE to NOT_COORDINATOR, so that the client sends FindCoordinator, which creates
/// `__transaction_state` if it is missing.
fn not_found(error: ResponseError) -> ResponseError {
    if error == ResponseError::CoordinatorNotAvailable { ResponseError::NotCoordinator } else { error }
}

/// Returns the error's code. For request versions that predate `PRODUCER_FENCED` (KIP-588), that error is replaced
/// with `INVALID_PRODUCER_EPOCH`.
fn code(error: ResponseError, knows_fenced: bool) -> i16 {
    match error {
        ResponseError::ProducerFenced if !knows_fenced => ResponseError::InvalidProducerEpoch.code(),
        error => error.code(),
    }
}
