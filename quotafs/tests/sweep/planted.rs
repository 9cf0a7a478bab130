//! Small programs with one deliberate bug each, and their fixed versions.

use std::fs::File;
use std::io::Write;

use quotafs::durability::Model;
use quotafs::sweep::{Fault, Step, Sweep};

use super::{assert_caught, assert_passes};

/// A script that replaces `conf` atomically and durably. `sync FILE` calls `fsync`.
const REPLACE: &str = "echo new > tmp; sync tmp; mv tmp conf; sync .; echo saved";

pub(super) fn shell(script: &str) -> Step {
    Step::shell(format!("set -e; {script}"))
}

/// Builds a sweep of `script`. Its check requires `conf` to have the old or new content, and the new content once
/// the script has printed "saved".
fn replace(script: &str) -> Sweep {
    let check = r#"read -r conf < conf; [ "$conf" = new ] || { [ "$conf" = old ] && ! read -r saved; }"#;
    Sweep::new(shell(script), shell(check)).setup(shell("echo old > conf"))
}

/// Builds a sweep that runs `body` for two records, and checks that `log` contains every acknowledged record.
fn append(body: &str) -> Sweep {
    let check = r#"while read -r n; do grep -aqx "record $n" log; done"#;
    Sweep::new(shell(&format!("for n in 1 2; do {body}; done")), shell(check)).setup(shell(": > log"))
}

#[test]
fn the_safe_replacement_passes() {
    assert_passes(replace(REPLACE));
    assert_passes(replace(REPLACE).model(Model::Ext4));
}

#[test]
fn a_rename_before_the_sync_is_caught_unless_ext4_orders_it() {
    let script = REPLACE.replace("sync tmp;", "");
    assert_caught(replace(&script), "/conf: renamed before its data was synced");
    assert_passes(replace(&script).model(Model::Ext4));
}

#[test]
fn a_missing_directory_sync_is_caught() {
    for model in [Model::Posix, Model::Ext4] {
        let sweep = replace(&REPLACE.replace("sync .;", "")).model(model);
        assert_caught(sweep, "/conf: renamed, but its directory was not synced");
    }
}

#[test]
fn a_rewrite_in_place_is_caught_although_its_error_handler_repairs_it() {
    let sweep = replace("{ echo new > conf && sync conf; } || { echo old > conf; exit 1; }; echo saved");
    assert_caught(sweep, "/conf: overwritten in place");
}

#[test]
fn a_removal_before_the_rename_is_caught() {
    let sweep = replace(&REPLACE.replace("mv", "rm conf; mv"));
    assert_caught(sweep, "/conf: removed before its replacement was in place");
}

#[test]
fn an_ignored_write_error_is_caught() {
    let sweep = replace(&REPLACE.replace("> tmp;", "> tmp || true;"));
    assert_caught(sweep, "/tmp: an error from write went unreported: the workload exited with 0");
}

#[test]
fn an_ignored_sync_error_is_caught() {
    assert_caught(
        replace(&REPLACE.replace("sync tmp", "sync tmp || true")),
        "/tmp: a failed sync was ignored",
    );
}

#[test]
fn a_retried_sync_is_caught_and_a_rewrite_passes() {
    let sweep = replace(&REPLACE.replace("sync tmp", "sync tmp || sync tmp"));
    assert_caught(sweep, "/tmp: synced again after a failed sync, which does not write the lost changes");
    assert_passes(replace(&REPLACE.replace("sync tmp", "sync tmp || { echo new > tmp; sync tmp; }")));
}

#[test]
fn a_missing_sync_and_an_early_acknowledgement_are_caught() {
    assert_caught(append("echo record $n >> log; echo $n"), "/log: its data was not synced");
    assert_caught(
        append("echo $n; echo record $n >> log; sync log"),
        "/log: acknowledged before its write was done",
    );
    assert_passes(append("echo record $n >> log; sync log; echo $n"));
}

#[test]
fn a_new_file_needs_a_directory_sync_except_on_ext4() {
    let create = |syncs: &str| {
        Sweep::new(
            shell(&format!("echo x > file; sync {syncs}; echo saved")),
            shell("! read -r saved || [ -s file ]"),
        )
    };
    assert_caught(create("file"), "/file: created, but its directory was not synced");
    assert_passes(create("file").model(Model::Ext4));
    assert_passes(create("file ."));
}

#[test]
fn a_read_error_taken_for_an_empty_file_is_caught() {
    let count = |on_error: &str| {
        let script = format!("n=$(cat count) || {on_error}; echo $((n + 1)) > tmp; sync tmp; mv tmp count");
        Sweep::new(shell(&script), shell("read -r n < count; [ $n -ge 7 ]")).setup(shell("echo 7 > count"))
    };
    assert_caught(count("n=0"), "/count: an error from read went unreported: the workload exited with 0");
    assert_passes(count("exit 1"));
}

#[test]
fn recovery_that_trusts_a_torn_record_is_caught() {
    let recover = |records: &str| {
        let check = format!("! {records} | grep -vx 'balance 1000;'");
        Sweep::new(shell("echo 'balance 1000;' >> log; sync log"), shell(&check)).setup(shell(": > log"))
    };
    assert_caught(recover("cat log"), "/log: a torn write is not recovered from");
    assert_passes(recover("grep -a ';$' log"));
}

#[test]
fn a_commit_marker_without_a_barrier_is_caught() {
    let commit = |barrier: &str| {
        let script = format!("echo payload >> data; {barrier} : > committed; sync . data");
        Sweep::new(shell(&script), shell("[ ! -e committed ] || grep -q payload data"))
            .setup(shell(": > data"))
    };
    assert_caught(commit(""), "/data: its data was not synced");
    assert_passes(commit("sync data;"));
}

#[test]
fn an_ignored_short_write_is_caught() {
    // If `setup` writes a header, the log's first block has room left, so the `full` fault causes a partial write.
    // With an empty log, only the `short-write` fault causes one.
    let append = |is_fixed: bool, setup: &str| {
        let workload = Step::function(move |disk| {
            let mut log = File::options().append(true).open(disk.path().join("log"))?;
            if is_fixed {
                log.write_all(&[1; 5000])?;
            } else {
                let _ignored = log.write(&[1; 5000])?;
            }
            log.sync_data()?;
            Ok(disk.print("saved")?)
        });
        let check = Step::function(|disk| {
            let is_whole = std::fs::read(disk.path().join("log"))?.ends_with(&[1; 5000]);
            if is_whole || disk.output()?.is_empty() {
                Ok(())
            } else {
                Err("the record is incomplete".into())
            }
        });
        Sweep::new(workload, check).setup(shell(setup))
    };

    for setup in ["echo header > log", ": > log"] {
        let cause = "/log: a short count from write went unreported: the workload exited with 0";
        assert_caught(append(false, setup), cause);
        assert_passes(append(true, setup));
    }
}

#[test]
fn an_ignored_enospc_from_a_change_of_names_is_caught() {
    let sweep = replace(&REPLACE.replace("mv tmp conf", "mv tmp conf || true")).faults([Fault::Full]);
    assert_caught(sweep, "/tmp: an error from rename went unreported: the workload exited with 0");
}

#[test]
fn an_ignored_error_from_close_is_caught() {
    let replace = |write: &str| replace(&format!("{write}; mv tmp conf")).faults([Fault::Close]);
    assert_caught(
        replace("echo new > tmp"),
        "/tmp: an error from close went unreported: the workload exited with 0",
    );
    assert_passes(replace("echo new | dd of=tmp status=none"));
}

#[test]
fn sync_and_syncfs_make_the_disk_durable() {
    for sync in ["sync", "sync --file-system ."] {
        assert_passes(replace(&format!("echo new > tmp; {sync}; mv tmp conf; {sync}; echo saved")));
    }
    let elsewhere = replace("echo new > tmp; sync --file-system /proc; mv tmp conf; sync; echo saved");
    assert_caught(elsewhere, "/conf: renamed before its data was synced");
}
