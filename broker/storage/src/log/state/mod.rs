//! The state that is derived from the batches: producers, transactions, leader epochs and damaged ranges.

pub(super) mod compacted;
pub(super) mod damage;
pub(super) mod epoch_rebuild;
pub(super) mod origin;
pub(super) mod producers;
pub(super) mod replay;
pub(super) mod transactions;
