//! One node's responses to single requests, valid and invalid.

mod delete_records;
mod next_transaction;
mod produce;
pub(crate) mod support;
mod transactions;
