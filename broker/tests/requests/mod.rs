//! One node's responses to single requests, valid and invalid.

mod produce;
pub(crate) mod support;
mod transactions;
