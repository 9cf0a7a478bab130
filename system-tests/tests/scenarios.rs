//! Runs each built-in scenario as a test. Tests named `soak_…` run only in nextest's `soak` profile. The scenarios
//! that `system-tests` runs by default also get that prefix, because `ci/test` runs them through that command and
//! would otherwise run them twice.

use std::path::Path;

use anyhow::{Context as _, ensure};
use system_tests::report::TestOutcome;
use system_tests::scenario::{self, Options, Suite, Tier};
use system_tests::target::{ClusterSpec, Plimsoll};
use system_tests::view::View;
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
            let listed: Vec<_> = scenario::ALL.iter().map(|scenario| scenario.name).collect();
            assert_eq!(listed, [$($name),*]);
        }

        #[test]
        fn no_scenario_runs_twice() {
            for (test, name) in [$((stringify!($test), $name)),*] {
                let is_default = scenario::find(name).is_some_and(|it| it.tier == Tier::Default);
                assert!(!is_default || test.starts_with("soak_"), "{name} is in the default run too");
            }
        }
    };
}

scenarios! {
    soak_one_directory_fills: "one-directory-fills",
    soak_every_directory_fills: "every-directory-fills",
    soak_every_broker_fills: "every-broker-fills",
    soak_full_cluster_drains: "full-cluster-drains",
    soak_full_cluster_reads: "full-cluster-reads",
    soak_full_node_reads: "full-node-reads",
    soak_full_cluster_commits: "full-cluster-commits",
    soak_full_cluster_deletes: "full-cluster-deletes",
    soak_full_cluster_compacts: "full-cluster-compacts",
    soak_full_cluster_grows: "full-cluster-grows",
    soak_leaders_move: "leaders-move",
    soak_retention_frees: "retention-frees",
    soak_retention_frees_replicas: "retention-frees-replicas",
    soak_delete_records_frees: "delete-records-frees",
    soak_reassignment_frees: "reassignment-frees",
    soak_deletion_reaches_all: "deletion-reaches-all",
    soak_compaction_resumes: "compaction-resumes",
    soak_quota_flaps: "quota-flaps",
    soak_restart_while_full: "restart-while-full",
    soak_restart_with_room: "restart-with-room",
    soak_restart_combinations: "restart-combinations",
    soak_five_nodes: "five-nodes",
    soak_killed_at_every_stage: "killed-at-every-stage",
    soak_ballast: "ballast",
    soak_another_program_fills: "another-program-fills",
    soak_deleted_files: "deleted-files",
    soak_deleted_everywhere: "deleted-everywhere",
    soak_replaced_files: "replaced-files",
    soak_many_deleted: "many-deleted",
    soak_needed_node: "needed-node",
    soak_files_used_up: "files-used-up",
    soak_error_is_not_full: "error-is-not-full",
    soak_hanging_disk: "hanging-disk",
    soak_slow_disk: "slow-disk",
    soak_lying_disk: "lying-disk",
    soak_power_loss: "power-loss",
    #[ignore = "needs root"]
    soak_network_splits: "network-splits",
    soak_nodes_die: "nodes-die",
    soak_nodes_stand_still: "nodes-stand-still",
    #[ignore = "needs libfaketime, which ci/lib/tools installs as root"]
    soak_clocks_set_back: "clocks-set-back",
    #[ignore = "needs root"]
    soak_names_move: "names-move",
    soak_voters_move: "voters-move",
    soak_running_copy: "running-copy",
    soak_backup_restores: "backup-restores",
    soak_unreachable_controller: "unreachable-controller",
    soak_clients_crowd: "clients-crowd",
    soak_coordinators_fill: "coordinators-fill",
    soak_transactions_survive: "transactions-survive",
    soak_rolling_upgrade: "rolling-upgrade",
    soak_exactly_once: "exactly-once",
    soak_unknown_directories: "unknown-directories",
    soak_lost_metadata: "lost-metadata",
    damaged_metadata: "damaged-metadata",
    soak_damaged_segment: "damaged-segment",
    wiped_disk: "wiped-disk",
    retargeted_reassignment: "retargeted-reassignment",
    min_isr_changes: "min-isr-changes",
    stalled_leader: "stalled-leader",
    stalled_controller: "stalled-controller",
    slow_quorum: "slow-quorum",
    soak_refused_starts: "refused-starts",
    group_coordinator_dies: "group-coordinator-dies",
    upgrade_under_load: "upgrade-under-load",
    soak_tiering_outgrows_disk: "tiering-outgrows-disk",
    soak_tiering_frees_cluster: "tiering-frees-cluster",
    soak_tiering_store_hangs: "tiering-store-hangs",
    soak_tiering_survives_kills: "tiering-survives-kills",
    soak_tiering_object_lost: "tiering-object-lost",
    #[ignore = "needs minio, which ci/lib/tools installs"]
    soak_tiering_outgrows_disk_s3: "tiering-outgrows-disk-s3",
    #[ignore = "needs minio, which ci/lib/tools installs"]
    soak_tiering_frees_cluster_s3: "tiering-frees-cluster-s3",
    #[ignore = "needs minio, which ci/lib/tools installs"]
    soak_tiering_store_hangs_s3: "tiering-store-hangs-s3",
    #[ignore = "needs minio, which ci/lib/tools installs"]
    soak_tiering_survives_kills_s3: "tiering-survives-kills-s3",
    #[ignore = "needs minio, which ci/lib/tools installs"]
    soak_tiering_object_lost_s3: "tiering-object-lost-s3",
}

fn run_scenario(name: &str) -> anyhow::Result<()> {
    let cast = ClusterSpec::new(Plimsoll::prepare(|line| eprintln!("{line}"))?);
    let mut suite =
        Suite::new(Options { cast, seed: 1, patience: TIMEOUT, report: None, view: View::new() })?;
    suite.report_failures_in(Path::new(env!("CARGO_TARGET_TMPDIR")).join(name));
    let scenario = scenario::find(name).with_context(|| format!("no scenario is called {name}"))?;
    suite.run(scenario)?;
    let outcome = suite.record().scenarios.last().map(|scenario| &scenario.verdict);
    ensure!(matches!(outcome, Some(TestOutcome::Held)), "{name} did not pass: {outcome:?}");
    Ok(())
}
