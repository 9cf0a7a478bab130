//! Requests and their responses stay within the memory that they are charged.

pub(crate) mod coordinators;
pub(crate) mod fetches;
#[cfg(target_env = "gnu")]
mod heap;
#[cfg(target_env = "gnu")]
mod largest_requests;
mod offsets;
#[cfg(target_env = "gnu")]
mod schema;
