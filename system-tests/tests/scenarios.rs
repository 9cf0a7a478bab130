//! Runs each built-in scenario as a test. `.ci/run` runs those named `long_…`, and `ci/nightly` all. The scenarios
//! that `system-tests` runs by default are named `soak_…`, because `.ci/run` runs them through that command.

use std::path::Path;

use anyhow::{Context as _, ensure};
use system_tests::cluster::target::{ClusterSpec, Plimsoll};
use system_tests::engine::{Options, Suite, Tier};
use system_tests::report::TestOutcome;
use system_tests::report::view::View;
use system_tests::scenarios;
use system_tests::wait::TIMEOUT;

macro_rules! scenarios {
    ($($(#[$attribute:meta])* $test:ident: $name:literal,)*) => {
        $(
            #[test]
            $(#[$attribute])*
            fn $test() -> anyhow::Result<()> {
                run_scenario($name)
            }
        )*

        #[test]
        fn every_scenario_is_a_test() {
            let listed: Vec<_> = scenarios::ALL.iter().map(|scenario| scenario.name).collect();
            assert_eq!(listed, [$($name),*]);
        }

        #[test]
        fn no_scenario_runs_twice() {
            for (test, name) in [$((stringify!($test), $name)),*] {
                let is_default = scenarios::find(name).is_some_and(|it| it.tier == Tier::Default);
                assert!(!is_default || test.starts_with("soak_"), "{name} is in the default run too");
            }
        }
    };
}

scenarios! {
    #[ignore = "long"]
    soak_one_directory_fills: "one-directory-fills",
    #[ignore = "long"]
    soak_every_directory_fills: "every-directory-fills",
    #[ignore = "long"]
    soak_every_broker_fills: "every-broker-fills",
    #[ignore = "long"]
    soak_full_cluster_drains: "full-cluster-drains",
    #[ignore = "long"]
    long_full_cluster_reads: "full-cluster-reads",
    #[ignore = "long"]
    long_full_node_reads: "full-node-reads",
    #[ignore = "long"]
    long_full_cluster_commits: "full-cluster-commits",
    #[ignore = "long"]
    long_full_cluster_deletes: "full-cluster-deletes",
    #[ignore = "long"]
    long_full_cluster_compacts: "full-cluster-compacts",
    #[ignore = "long"]
    long_full_cluster_grows: "full-cluster-grows",
    #[ignore = "long"]
    soak_leaders_move: "leaders-move",
    #[ignore = "long"]
    soak_retention_frees: "retention-frees",
    #[ignore = "long"]
    soak_retention_frees_replicas: "retention-frees-replicas",
    #[ignore = "long"]
    soak_delete_records_frees: "delete-records-frees",
    #[ignore = "long"]
    soak_reassignment_frees: "reassignment-frees",
    #[ignore = "long"]
    soak_deletion_reaches_all: "deletion-reaches-all",
    #[ignore = "long"]
    soak_compaction_resumes: "compaction-resumes",
    #[ignore = "long"]
    soak_quota_flaps: "quota-flaps",
    #[ignore = "long"]
    soak_restart_while_full: "restart-while-full",
    #[ignore = "long"]
    soak_restart_with_room: "restart-with-room",
    #[ignore = "long"]
    soak_restart_combinations: "restart-combinations",
    #[ignore = "long"]
    soak_five_nodes: "five-nodes",
    #[ignore = "long"]
    soak_killed_at_every_stage: "killed-at-every-stage",
    #[ignore = "long"]
    soak_ballast: "ballast",
    #[ignore = "long"]
    soak_another_program_fills: "another-program-fills",
    #[ignore = "long"]
    soak_deleted_files: "deleted-files",
    #[ignore = "long"]
    soak_deleted_everywhere: "deleted-everywhere",
    #[ignore = "long"]
    soak_replaced_files: "replaced-files",
    #[ignore = "long"]
    soak_many_deleted: "many-deleted",
    #[ignore = "long"]
    soak_needed_node: "needed-node",
    #[ignore = "long"]
    soak_files_used_up: "files-used-up",
    #[ignore = "long"]
    soak_error_is_not_full: "error-is-not-full",
    #[ignore = "long"]
    soak_hanging_disk: "hanging-disk",
    #[ignore = "long"]
    soak_slow_disk: "slow-disk",
    #[ignore = "long"]
    soak_lying_disk: "lying-disk",
    #[ignore = "long"]
    soak_power_loss: "power-loss",
    #[ignore = "long"]
    soak_network_splits: "network-splits",
    #[ignore = "long"]
    soak_nodes_die: "nodes-die",
    #[ignore = "long"]
    soak_nodes_stand_still: "nodes-stand-still",
    #[ignore = "long, and needs libfaketime, which ci/lib/tools installs as root"]
    soak_clocks_set_back: "clocks-set-back",
    #[ignore = "long, and needs root"]
    soak_names_move: "names-move",
    #[ignore = "long"]
    soak_voters_move: "voters-move",
    #[ignore = "long"]
    soak_running_copy: "running-copy",
    #[ignore = "long"]
    soak_backup_restores: "backup-restores",
    #[ignore = "long"]
    soak_unreachable_controller: "unreachable-controller",
    #[ignore = "long"]
    soak_clients_crowd: "clients-crowd",
    #[ignore = "long"]
    soak_coordinators_fill: "coordinators-fill",
    #[ignore = "long"]
    soak_transactions_survive: "transactions-survive",
    #[ignore = "long"]
    soak_rolling_upgrade: "rolling-upgrade",
    #[ignore = "long"]
    soak_exactly_once: "exactly-once",
    #[ignore = "long"]
    soak_unknown_directories: "unknown-directories",
    #[ignore = "long"]
    soak_lost_metadata: "lost-metadata",
    #[ignore = "long"]
    long_damaged_metadata: "damaged-metadata",
    #[ignore = "long"]
    soak_damaged_segment: "damaged-segment",
    #[ignore = "long"]
    long_wiped_disk: "wiped-disk",
    #[ignore = "long"]
    long_retargeted_reassignment: "retargeted-reassignment",
    #[ignore = "long"]
    long_min_isr_changes: "min-isr-changes",
    #[ignore = "long"]
    long_stalled_leader: "stalled-leader",
    #[ignore = "long"]
    long_stalled_controller: "stalled-controller",
    #[ignore = "long"]
    long_slow_quorum: "slow-quorum",
    #[ignore = "long"]
    soak_refused_starts: "refused-starts",
    #[ignore = "long"]
    long_group_coordinator_dies: "group-coordinator-dies",
    #[ignore = "long"]
    long_upgrade_under_load: "upgrade-under-load",
    #[ignore = "long"]
    soak_tiering_outgrows_disk: "tiering-outgrows-disk",
    #[ignore = "long"]
    soak_tiering_frees_cluster: "tiering-frees-cluster",
    #[ignore = "long"]
    soak_tiering_store_hangs: "tiering-store-hangs",
    #[ignore = "long"]
    soak_tiering_survives_kills: "tiering-survives-kills",
    #[ignore = "long"]
    soak_tiering_object_lost: "tiering-object-lost",
    #[ignore = "long, and needs minio, which ci/lib/tools installs"]
    soak_tiering_outgrows_disk_s3: "tiering-outgrows-disk-s3",
    #[ignore = "long, and needs minio, which ci/lib/tools installs"]
    soak_tiering_frees_cluster_s3: "tiering-frees-cluster-s3",
    #[ignore = "long, and needs minio, which ci/lib/tools installs"]
    soak_tiering_store_hangs_s3: "tiering-store-hangs-s3",
    #[ignore = "long, and needs minio, which ci/lib/tools installs"]
    soak_tiering_survives_kills_s3: "tiering-survives-kills-s3",
    #[ignore = "long, and needs minio, which ci/lib/tools installs"]
    soak_tiering_object_lost_s3: "tiering-object-lost-s3",
}

fn run_scenario(name: &str) -> anyhow::Result<()> {
    let cast = ClusterSpec::new(Plimsoll::prepare(|line| eprintln!("{line}"))?);
    let mut suite =
        Suite::new(Options { cast, seed: 1, patience: TIMEOUT, report: None, view: View::new() })?;
    suite.report_failures_in(Path::new(env!("CARGO_TARGET_TMPDIR")).join(name));
    let scenario = scenarios::find(name).with_context(|| format!("no scenario is called {name}"))?;
    suite.run(scenario)?;
    let outcome = suite.record().scenarios.last().map(|scenario| &scenario.verdict);
    ensure!(matches!(outcome, Some(TestOutcome::Held)), "{name} did not pass: {outcome:?}");
    Ok(())
}
