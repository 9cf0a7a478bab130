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

use coordinator::journal::Producer;
use wire::ids::{ProducerEpoch, ProducerId};

fn producer(id: kafka_protocol::messages::ProducerId, epoch: i16) -> Producer {
    Producer { id: ProducerId(id.0), epoch: ProducerEpoch(epoch) }
}
