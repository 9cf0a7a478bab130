//! The active controller's logic. Each request is a function from the metadata and the broker sessions to
//! records and a response. Nothing here blocks, writes or reads a clock.

mod active;
mod adoption;
mod alter_partition;
mod brokers;
mod config_requests;
mod configs;
mod controllers;
mod directories;
mod draft;
mod duplicates;
mod elect_leaders;
mod eligibility;
mod features;
mod growth;
mod incarnation;
mod log_history;
mod log_report;
mod min_isr;
mod mutations;
mod partition;
mod partitions;
mod placement;
mod producer_ids;
mod quotas;
mod reassignments;
mod recovery;
mod sessions;
mod topic_deletion;
mod topic_names;
mod topics;

pub use active::{Controller, ControllerConfig, NotController};
pub use adoption::Adoption;
pub use alter_partition::alter_partition;
pub use brokers::{heartbeat, register, unregister};
pub use config_requests::{alter_configs, incremental_alter_configs};
pub use controllers::{register_controller, unregister_controller};
pub use directories::assign_replicas;
pub use draft::{ApiError, Draft, EffectiveConfig, Rules};
pub use duplicates::duplicates;
pub use elect_leaders::elect_leaders;
pub use features::{bootstrap, update_features, update_features_of};
pub use incarnation::incarnation_id;
pub use log_history::LogHistory;
pub use log_report::{LOG_REPORT_FEATURE, LogEnd, LogReport, LogState};
pub use mutations::MutationBudget;
pub use partitions::create_partitions;
pub use producer_ids::allocate_producer_ids;
pub use quotas::{alter_client_quotas, refuse_quotas};
pub use reassignments::{alter_reassignments, list_reassignments};
pub use sessions::Sessions;
pub use topic_deletion::delete_topics;
pub use topics::create_topics;

pub use crate::deprecated::controller::*;
