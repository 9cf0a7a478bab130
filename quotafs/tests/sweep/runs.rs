//! The machinery of a sweep: sampling, timeouts, warnings and isolation.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quotafs::sweep::{Error, Fault, Step, Sweep};

use super::{assert_passes, run};

fn sweep(workload: &str, check: &str) -> Sweep {
    Sweep::new(Step::shell(workload), Step::shell(check))
}

#[test]
fn the_seed_chooses_the_sample() {
    let sample = |seed| {
        let report = run(sweep("for n in 1 2 3 4 5; do echo $n > $n; done", "true").sample(6).seed(seed));
        assert!(report.total_points > 20);
        report.points.iter().map(|result| result.point.to_string()).collect::<Vec<_>>()
    };
    let first = sample(1);
    assert_eq!((first.len(), first[5].as_str()), (6, "end:power-loss"));
    assert_eq!(first, sample(1));
    assert_ne!(first, sample(2));
}

#[test]
fn a_workload_that_hangs_after_a_fault_fails() {
    let hanging = sweep("exec > file; echo x || sleep 1000", "true").faults([Fault::Full]);
    let report = run(hanging.timeout(Duration::from_secs(5)));
    assert_eq!(report.failures[0].cause, "/file: the workload hangs after the fault `full` in write");
}

#[test]
fn varying_calls_are_warned_of_and_varying_names_are_not() {
    let runs = AtomicU64::new(1);
    let growing = Step::function(move |disk| {
        Ok(std::fs::write(
            disk.path().join("file"),
            "x".repeat(runs.fetch_add(1, Ordering::Relaxed) as usize),
        )?)
    });
    let report = run(Sweep::new(growing, Step::shell("true")).faults([Fault::Eio]));
    assert!(report.warnings[0].contains("`write /file 0+1` in one run and `write /file 0+2`"), "{report}");
    assert_passes(sweep("echo x > tmp.$$ && mv tmp.$$ file", "true").faults([Fault::Eio]));
}

#[test]
fn output_that_comes_only_at_the_exit_is_warned_of() {
    let report = run(sweep("echo x > file; echo 1; echo 2", "true").sample(1));
    assert!(report.warnings[0].contains("flush each line"), "{report}");
}

#[test]
fn a_sweep_that_would_prove_nothing_is_an_error() {
    let error = |sweep: Sweep| sweep.run().unwrap_err();
    assert!(matches!(error(sweep("true", "true")), Error::NoCalls));
    assert!(matches!(error(sweep(": > file", "true").faults([Fault::Fsync])), Error::NoPoints));
    assert!(matches!(error(sweep(": > file", "true").replay("9:eio".parse().unwrap())), Error::NoPoints));
    assert!(matches!(error(sweep(": > file", "true").setup(Step::shell("false"))), Error::Setup { .. }));
    assert_eq!(
        error(sweep("echo why >&2; exit 3", "true")).to_string(),
        "without any fault, the workload exited with 3\nwhy"
    );
    assert!(matches!(error(sweep(": > file", "false")), Error::Check { .. }));
}

#[test]
fn every_run_starts_from_the_setup_with_its_links_holes_and_absolute_paths() {
    let setup = "truncate -s 1G sparse; echo x > a; ln a b; ln -s \"$PWD/a\" c; mkdir -m 555 d";
    let check = "[ a -ef b ] && [ a -ef c ] && [ $(stat -c %a d) = 555 ] && [ $(du sparse | cut -f1) = 0 ] && mkdir checked";
    assert_passes(sweep("echo y >> log", check).setup(Step::shell(setup)).quota(1 << 20).jobs(3));
}

#[test]
fn a_job_outlasts_many_power_losses() {
    let workload = Step::function(|disk| {
        (0..25).try_for_each(|number| std::fs::create_dir(disk.path().join(number.to_string())))?;
        Ok(())
    });
    let check = Step::function(|disk| Ok(std::fs::write(disk.path().join("checked"), "x")?));
    let report = run(Sweep::new(workload, check).faults([Fault::PowerLoss]).jobs(1));
    assert!(report.passed() && report.runs > 300, "{report}");
}

#[test]
fn a_daemon_of_the_workload_is_gone_before_the_check() {
    let workload = "setsid sh -c 'echo $$; exec sleep 1000' > \"$QUOTAFS_DIR.pid\" &
        until [ -s \"$QUOTAFS_DIR.pid\" ]; do sleep 0.01; done; : > file";
    let check =
        "read -r id < \"$QUOTAFS_DIR.pid\" && rm \"$QUOTAFS_DIR.pid\" && ! grep -qs sleep /proc/$id/cmdline";
    assert_passes(sweep(workload, check).faults([Fault::PowerLoss]));
}

#[test]
fn a_daemon_without_its_environment_and_its_parent_is_ended() {
    let ids = tempfile::NamedTempFile::new().unwrap();
    let workload = format!("(env -i setsid sleep 1000 & echo $! >> {}); : > file", ids.path().display());
    assert_passes(sweep(&workload, "true").faults([Fault::PowerLoss]));

    let ids = std::fs::read_to_string(ids.path()).unwrap();
    assert!(ids.lines().count() >= 4);
    assert!(ids.lines().all(|id| !std::fs::exists(format!("/proc/{id}")).unwrap()), "{ids}");
}

#[test]
fn a_sweep_in_which_no_call_gets_its_fault_is_inconclusive() {
    let cache = tempfile::tempdir().unwrap();
    let workload = format!("if mkdir {}/done; then echo x > file; fi", cache.path().display());
    let report = run(sweep(&workload, "true"));
    assert!(report.is_inconclusive() && !report.passed(), "{report}");
    assert!(report.junit().contains("errors=\"1\""));
}

#[test]
fn an_identical_state_is_checked_once() {
    let report = run(sweep("mkdir a b", "true").faults([Fault::PowerLoss]).jobs(1));
    // There are 7 crash states: 1 before `mkdir a`, 2 before `mkdir b`, and 4 after the workload's exit. The empty
    // disk occurs twice while the workload is running and is checked only once, so the check runs 6 times.
    assert_eq!((report.crash_states, report.total_crash_states, report.runs), (7, 7, 6), "{report}");
}

#[test]
fn a_stopped_sweep_reports_its_points_and_has_not_passed() {
    let stop = Arc::new(AtomicBool::new(false));
    let stopping = sweep("echo x > file", "true").jobs(1).stop_on(stop.clone());
    let report = run(stopping.on_progress(move |progress| stop.store(progress.done == 2, Ordering::Relaxed)));
    assert_eq!((report.interrupted, report.passed(), report.points.len()), (true, false, 2));
}

#[test]
fn descriptors_closed_by_a_new_watchdog_do_not_count_as_workload_calls() {
    let is_first_run = AtomicBool::new(true);
    let workload = Step::function(move |disk| {
        let mut file = std::fs::File::create(disk.path().join("file"))?;
        std::io::Write::write_all(&mut file, b"data")?;
        if is_first_run.swap(false, Ordering::Relaxed) {
            let write = Step::function(|disk| Ok(std::fs::write(disk.path().join("other"), "data")?));
            run(Sweep::new(write, Step::function(|_| Ok(()))));
        }
        Ok(file.sync_all()?)
    });
    assert_passes(Sweep::new(workload, Step::function(|_| Ok(()))));
}
