//! Tests of a full disk that gets its space back, and of `ENOSPC` from a sync.

use std::fs::File;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::FileExt;

use quotafs::sweep::{Fault, Step, Sweep};

use super::planted::shell;
use super::{assert_causes, assert_passes};

/// A server that appends lines of this length to a log, and goes on after one has failed.
fn server(line_bytes: usize, removes_fragment: bool) -> Sweep {
    let line = move |name: &str| name.repeat(line_bytes - 1);
    let workload = Step::function(move |disk| {
        let mut log = File::options().append(true).open(disk.path().join("log"))?;
        for name in ["a", "b", "c"] {
            let start = log.metadata()?.len();
            match log.write_all(format!("{}\n", line(name)).as_bytes()) {
                Ok(()) => disk.print(name)?,
                Err(_) if removes_fragment => log.set_len(start)?,
                Err(_) => {}
            }
        }
        Ok(())
    });
    let check = Step::function(move |disk| {
        let log = std::fs::read_to_string(disk.path().join("log"))?;
        match disk.output()?.lines().find(|name| !log.lines().any(|found| found == line(name))) {
            Some(name) => Err(format!("{name} is lost").into()),
            None => Ok(()),
        }
    });
    Sweep::new(workload, check).setup(shell(": > log"))
}

#[test]
fn a_fragment_that_later_writes_follow_is_caught() {
    // A short line is cut where it crosses into a new block, and a long one in its middle.
    for line_bytes in [3000, 9000] {
        let cause = "/log: a partial write was left in the file, and later writes followed it";
        assert_causes(server(line_bytes, false).faults([Fault::SpaceReturns]), &[cause]);
        assert_passes(server(line_bytes, false).faults([Fault::Full, Fault::ShortWrite, Fault::Eio]));
        assert_passes(server(line_bytes, true).faults([Fault::SpaceReturns]));
    }
}

#[test]
fn a_sync_that_is_repeated_only_after_enospc_is_caught() {
    let save = |writes_again: bool| {
        let workload = Step::function(move |disk| {
            let mut log = File::options().append(true).open(disk.path().join("log"))?;
            log.write_all(b"record")?;
            match log.sync_data() {
                Err(error) if error.kind() == ErrorKind::StorageFull => {
                    if writes_again {
                        log.set_len(0)?;
                        log.write_all(b"record")?;
                    }
                    log.sync_data()?;
                }
                result => result?,
            }
            Ok(disk.print("saved")?)
        });
        Sweep::new(workload, shell("! read -r saved || grep -q record log")).setup(shell(": > log"))
    };
    assert_causes(
        save(false),
        &["/log: synced again after a failed sync, which does not write the lost changes"],
    );
    assert_passes(save(false).faults([Fault::Fsync]));
    assert_passes(save(true));
}

#[test]
fn an_ignored_short_count_is_one_cause_in_a_hole_and_in_an_append() {
    const BYTES: usize = 20480;
    for setup in ["truncate -s 40960 log", ": > log"] {
        let workload = Step::function(|disk| {
            let log = File::options().write(true).open(disk.path().join("log"))?;
            for record in 0..2 {
                let _count = log.write_at(&[1; BYTES], record * BYTES as u64)?;
                disk.print("saved")?;
            }
            Ok(())
        });
        let check = Step::function(|disk| {
            let saved = vec![1; disk.output()?.lines().count() * BYTES];
            if std::fs::read(disk.path().join("log"))?.starts_with(&saved) {
                Ok(())
            } else {
                Err("lost".into())
            }
        });
        assert_causes(
            Sweep::new(workload, check).setup(shell(setup)).faults([Fault::ShortWrite]),
            &["/log: a short count from write went unreported: the workload exited with 0"],
        );
    }
}
