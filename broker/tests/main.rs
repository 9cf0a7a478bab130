//! The integration tests of `broker`. They are one binary, so that the crate is linked once.
#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod acls;
mod admin;
mod balancing;
mod cluster;
mod commands;
mod controllers_found_one_quorum;
mod coordinator_failover;
mod coordinators_survive_a_restart;
mod copied_epochs;
mod corruption;
mod deleted_files;
mod deletion;
mod disk_pressure;
mod duplicate_logs;
mod elections;
mod environment;
mod every_version;
mod fenced_broker;
mod follower_reads;
mod frames;
mod full_directory;
mod full_disk;
mod group_apis;
mod layers;
mod librdkafka;
mod lost_logs;
mod manual;
mod memory;
mod metadata_snapshot;
mod misbehaving_clients;
mod monitoring;
mod offsets_of_deleted_topics;
mod one_node;
mod paused_operations;
mod placement;
mod producer_ids;
mod quorum_recovery;
mod released_data;
mod replication;
mod requests;
mod restore;
mod sasl;
mod share_groups;
mod stalled_disk;
mod stray_logs;
mod tiered_storage;
mod tls;
mod voters_change;
mod wait;
