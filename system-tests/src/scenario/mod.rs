//! Scenarios: a cluster, a workload, faults and checks.

mod context;
mod delivery;
mod full;
mod job;
mod orders;
mod problems;
mod recovery;
mod results;
mod rules;
mod steps;
mod suite;
mod tiered;
mod verify;
mod watchdog;
mod workloads;

use crate::scenarios;

pub use context::TestContext;
pub(crate) use delivery::OFFSETS_TOPIC;
pub(crate) use full::PADDING;
pub(crate) use job::{Job, Observer};
pub use orders::{ORDERS, Orders};
pub use suite::{Options, Suite};
pub(crate) use tiered::TieredCluster;

pub use crate::deprecated::scenario::*;

/// A scenario. It passes if `play` returns `Ok`.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The scenario's name on the command line.
    pub name: &'static str,
    /// A one-sentence description.
    pub shows: &'static str,
    /// Whether the scenario runs by default.
    pub tier: Tier,
    /// The steps and checks.
    pub play: fn(&TestContext) -> anyhow::Result<()>,
}

/// When a scenario runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// The scenario runs by default.
    Default,
    /// The scenario runs only when selected by name or with `--all`.
    Long,
}

/// All built-in scenarios, in the order in which the report lists them.
pub const ALL: &[Scenario] = &[
    scenarios::one_directory_fills::SCENARIO,
    scenarios::every_directory_fills::SCENARIO,
    scenarios::every_broker_fills::SCENARIO,
    scenarios::full_cluster_drains::SCENARIO,
    scenarios::full_cluster_reads::THREE_NODES,
    scenarios::full_cluster_reads::ONE_NODE,
    scenarios::full_cluster_commits::SCENARIO,
    scenarios::full_cluster_deletes::SCENARIO,
    scenarios::full_cluster_compacts::SCENARIO,
    scenarios::full_cluster_grows::SCENARIO,
    scenarios::leaders_move::SCENARIO,
    scenarios::retention_frees::SCENARIO,
    scenarios::retention_frees_replicas::SCENARIO,
    scenarios::delete_records_frees::SCENARIO,
    scenarios::reassignment_frees::SCENARIO,
    scenarios::deletion_reaches_all::SCENARIO,
    scenarios::compaction_resumes::SCENARIO,
    scenarios::quota_flaps::SCENARIO,
    scenarios::restart_while_full::SCENARIO,
    scenarios::restart_with_room::SCENARIO,
    scenarios::restart_combinations::SCENARIO,
    scenarios::five_nodes::SCENARIO,
    scenarios::killed_at_every_stage::SCENARIO,
    scenarios::ballast::SCENARIO,
    scenarios::another_program_fills::SCENARIO,
    scenarios::deleted_files::SCENARIO,
    scenarios::deleted_everywhere::SCENARIO,
    scenarios::replaced_files::SCENARIO,
    scenarios::many_deleted::SCENARIO,
    scenarios::needed_node::SCENARIO,
    scenarios::files_used_up::SCENARIO,
    scenarios::error_is_not_full::SCENARIO,
    scenarios::hanging_disk::SCENARIO,
    scenarios::slow_disk::SCENARIO,
    scenarios::lying_disk::SCENARIO,
    scenarios::power_loss::SCENARIO,
    scenarios::network_splits::SCENARIO,
    scenarios::nodes_die::SCENARIO,
    scenarios::nodes_stand_still::SCENARIO,
    scenarios::clocks_set_back::SCENARIO,
    scenarios::addresses_change::NAMES_MOVE,
    scenarios::addresses_change::VOTERS_MOVE,
    scenarios::disks_are_copied::RUNNING_COPY,
    scenarios::disks_are_copied::BACKUP_RESTORES,
    scenarios::quorum_is_kept_out::UNREACHABLE_CONTROLLER,
    scenarios::quorum_is_kept_out::CLIENTS_CROWD,
    scenarios::coordinators_fill::SCENARIO,
    scenarios::transactions_survive::SCENARIO,
    scenarios::rolling_upgrade::SCENARIO,
    scenarios::exactly_once::SCENARIO,
    scenarios::unknown_directories::SCENARIO,
    scenarios::lost_metadata::SCENARIO,
    scenarios::damaged_metadata::SCENARIO,
    scenarios::damaged_segment::SCENARIO,
    scenarios::wiped_disk::SCENARIO,
    scenarios::retargeted_reassignment::SCENARIO,
    scenarios::min_isr_changes::SCENARIO,
    scenarios::stalled_leader::SCENARIO,
    scenarios::stalled_controller::SCENARIO,
    scenarios::slow_quorum::SCENARIO,
    scenarios::refused_starts::SCENARIO,
    scenarios::group_coordinator_dies::SCENARIO,
    scenarios::upgrade_under_load::SCENARIO,
    scenarios::tiering_outgrows_disk::DIRECTORY,
    scenarios::tiering_frees_cluster::DIRECTORY,
    scenarios::tiering_store_hangs::DIRECTORY,
    scenarios::tiering_survives_kills::DIRECTORY,
    scenarios::tiering_object_lost::DIRECTORY,
    scenarios::tiering_outgrows_disk::S3,
    scenarios::tiering_frees_cluster::S3,
    scenarios::tiering_store_hangs::S3,
    scenarios::tiering_survives_kills::S3,
    scenarios::tiering_object_lost::S3,
];

/// The scenarios that run with `--filesystem`. They cover full disks, reserved space, deletion and restarts.
pub(crate) const ON_FILESYSTEMS: &[Scenario] = &[
    scenarios::one_directory_fills::SCENARIO,
    scenarios::every_broker_fills::SCENARIO,
    scenarios::full_cluster_reads::ONE_NODE,
    scenarios::full_cluster_commits::SCENARIO,
    scenarios::retention_frees::SCENARIO,
    scenarios::delete_records_frees::SCENARIO,
    scenarios::deletion_reaches_all::SCENARIO,
    scenarios::restart_while_full::SCENARIO,
    scenarios::restart_with_room::SCENARIO,
    scenarios::ballast::SCENARIO,
    scenarios::another_program_fills::SCENARIO,
];

/// The slowest default scenarios. A parallel run starts them first, to minimize its total time.
const SLOWEST: [&str; 2] =
    [scenarios::tiering_outgrows_disk::DIRECTORY.name, scenarios::tiering_survives_kills::DIRECTORY.name];

/// The scenario called `name`.
#[must_use]
pub fn find(name: &str) -> Option<&'static Scenario> {
    ALL.iter().find(|scenario| scenario.name == name)
}
