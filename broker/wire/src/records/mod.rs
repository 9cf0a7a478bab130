//! The records of Kafka's internal topics: cluster metadata, groups and transactions.

mod classic_member;
mod coordinator;
pub mod group;
pub mod metadata;
pub mod schema;
pub mod share_group;
pub mod share_state;
pub mod streams_group;
pub mod transaction;
