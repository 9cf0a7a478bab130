//! The built-in scenarios.
//!
//! Those that are only steps and checks are files in `system-tests/scenarios/`. The others begin with the text of
//! a scenario file too, and go on in Rust.

mod addresses_change;
mod damaged_metadata;
mod damaged_segment;
mod disks_are_copied;
mod error_is_not_full;
mod every_directory_fills;
mod exactly_once;
mod full_cluster_commits;
mod full_cluster_deletes;
mod full_cluster_drains;
mod full_cluster_grows;
mod full_cluster_reads;
mod group_coordinator_dies;
mod hanging_disk;
mod killed_at_every_stage;
mod min_isr_changes;
mod one_directory_fills;
mod quorum_is_kept_out;
mod refused_starts;
mod replaced_files;
mod restart_combinations;
mod retention_frees_replicas;
mod shared;
mod slow_quorum;
mod tiering_frees_cluster;
mod tiering_object_lost;
mod tiering_outgrows_disk;
mod tiering_store_hangs;
mod tiering_survives_kills;

use crate::engine::{Run, Scenario, Tier};

macro_rules! source {
    ($name:literal) => {
        include_str!(concat!("../../scenarios/", $name, ".toml"))
    };
}

macro_rules! catalog {
    ($($(file($name:literal, $tier:ident))? $(code($scenario:path))?;)*) => {
        /// All built-in scenarios, in the order in which the report lists them.
        pub const ALL: &[Scenario] = &[$(
            $(Scenario {
                name: $name,
                shows: description(source!($name)),
                tier: Tier::$tier,
                play: |context| Run::parse(source!($name))?.run(context),
            })?
            $($scenario)?,
        )*];

        const FILES: &[(&str, &str)] = &[$($(($name, source!($name)),)?)*];
    };
}

catalog! {
    code(one_directory_fills::SCENARIO);
    code(every_directory_fills::SCENARIO);
    file("every-broker-fills", Default);
    code(full_cluster_drains::SCENARIO);
    code(full_cluster_reads::THREE_NODES);
    code(full_cluster_reads::ONE_NODE);
    code(full_cluster_commits::SCENARIO);
    code(full_cluster_deletes::SCENARIO);
    file("full-cluster-compacts", Long);
    code(full_cluster_grows::SCENARIO);
    file("leaders-move", Default);
    file("retention-frees", Default);
    code(retention_frees_replicas::SCENARIO);
    file("delete-records-frees", Long);
    file("reassignment-frees", Long);
    file("deletion-reaches-all", Default);
    file("compaction-resumes", Long);
    file("quota-flaps", Default);
    file("restart-while-full", Default);
    file("restart-with-room", Long);
    code(restart_combinations::SCENARIO);
    file("five-nodes", Long);
    code(killed_at_every_stage::SCENARIO);
    file("ballast", Default);
    file("another-program-fills", Long);
    file("deleted-files", Default);
    file("deleted-everywhere", Long);
    code(replaced_files::SCENARIO);
    file("many-deleted", Long);
    file("needed-node", Long);
    file("files-used-up", Default);
    code(error_is_not_full::SCENARIO);
    code(hanging_disk::SCENARIO);
    file("slow-disk", Long);
    file("lying-disk", Long);
    file("power-loss", Default);
    file("network-splits", Long);
    file("nodes-die", Long);
    file("nodes-stand-still", Long);
    file("clocks-set-back", Long);
    code(addresses_change::NAMES_MOVE);
    code(addresses_change::VOTERS_MOVE);
    code(disks_are_copied::RUNNING_COPY);
    code(disks_are_copied::BACKUP_RESTORES);
    code(quorum_is_kept_out::UNREACHABLE_CONTROLLER);
    code(quorum_is_kept_out::CLIENTS_CROWD);
    file("coordinators-fill", Long);
    file("transactions-survive", Default);
    file("rolling-upgrade", Long);
    code(exactly_once::SCENARIO);
    file("unknown-directories", Default);
    file("lost-metadata", Default);
    code(damaged_metadata::SCENARIO);
    code(damaged_segment::SCENARIO);
    file("wiped-disk", Long);
    file("retargeted-reassignment", Long);
    code(min_isr_changes::SCENARIO);
    file("stalled-leader", Long);
    file("stalled-controller", Long);
    code(slow_quorum::SCENARIO);
    code(refused_starts::SCENARIO);
    code(group_coordinator_dies::SCENARIO);
    file("upgrade-under-load", Long);
    code(tiering_outgrows_disk::DIRECTORY);
    code(tiering_frees_cluster::DIRECTORY);
    code(tiering_store_hangs::DIRECTORY);
    code(tiering_survives_kills::DIRECTORY);
    code(tiering_object_lost::DIRECTORY);
    code(tiering_outgrows_disk::S3);
    code(tiering_frees_cluster::S3);
    code(tiering_store_hangs::S3);
    code(tiering_survives_kills::S3);
    code(tiering_object_lost::S3);
}

/// The scenarios that run with `--filesystem`. They cover full disks, reserved space, deletion and restarts.
const ON_FILESYSTEMS: [&str; 11] = [
    "one-directory-fills",
    "every-broker-fills",
    "full-node-reads",
    "full-cluster-commits",
    "retention-frees",
    "delete-records-frees",
    "deletion-reaches-all",
    "restart-while-full",
    "restart-with-room",
    "ballast",
    "another-program-fills",
];

/// The slowest default scenarios.
pub(crate) const SLOWEST: [&str; 2] =
    [tiering_outgrows_disk::DIRECTORY.name, tiering_survives_kills::DIRECTORY.name];

/// The scenario called `name`.
#[must_use]
pub fn find(name: &str) -> Option<&'static Scenario> {
    ALL.iter().find(|scenario| scenario.name == name)
}

/// The scenario file of a built-in scenario, unless it has checks in Rust.
pub(crate) fn text(name: &str) -> Option<&'static str> {
    FILES.iter().find(|(found, _)| *found == name).map(|(_, text)| *text)
}

pub(crate) fn on_filesystems() -> impl Iterator<Item = &'static Scenario> {
    ON_FILESYSTEMS.into_iter().filter_map(find)
}

/// The value of `description`, which is a built-in file's first line and has no escapes.
const fn description(file: &str) -> &str {
    let (_, value) = file.split_at("description = \"".len());
    let mut rest = value.as_bytes();
    while let [first, tail @ ..] = rest
        && *first != b'"'
    {
        rest = tail;
    }
    value.split_at(value.len() - rest.len()).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_is_listed_and_valid() {
        let directory = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios")).unwrap();
        assert_eq!(directory.count(), FILES.len());
        for (name, text) in FILES {
            let plan = crate::plan::parse_strictly(text, name.as_ref()).unwrap();
            assert_eq!(plan.description, find(name).unwrap().shows);
        }
        assert_eq!(on_filesystems().count(), ON_FILESYSTEMS.len());
    }
}
