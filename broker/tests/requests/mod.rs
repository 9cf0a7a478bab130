//! One node's responses to single requests, valid and invalid.

mod produce;
mod support;
mod transactions;
