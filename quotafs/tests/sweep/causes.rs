//! Tests that a report has one cause for each mistake.

use std::fs::File;
use std::io::{IoSlice, Write};
use std::os::unix::fs::FileExt;

use quotafs::durability::Model;
use quotafs::sweep::{Fault, Step, Sweep};

use super::planted::shell;
use super::{assert_causes, run};

const TORN: &str = "/log: a torn write is not recovered from";

#[test]
fn one_power_loss_reports_and_saves_each_of_its_causes() {
    let sweep = Sweep::new(
        shell("for file in a b c; do echo data >> $file; done; echo saved"),
        shell("! read -r saved || { grep -q data a && grep -q data c; }"),
    );
    let sweep = sweep.setup(shell("touch a b c")).faults([Fault::PowerLoss]);
    for model in [Model::Posix, Model::Ext4] {
        let saved = tempfile::tempdir().unwrap();
        let report = sweep.clone().model(model).save_to(saved.path()).run().unwrap();
        let [a, c] = report.failures.as_slice() else { panic!("{report}") };
        assert_eq!([&a.cause, &c.cause], ["/a: its data was not synced", "/c: its data was not synced"]);
        assert_eq!(a.points, c.points);
        for (failure, lost, kept) in [(a, "disk/a", "disk/c"), (c, "disk/c", "disk/a")] {
            assert_eq!(std::fs::read(failure.saved.join(lost)).unwrap(), b"");
            assert_eq!(std::fs::read(failure.saved.join(kept)).unwrap(), b"data\n");
            assert!(report.junit().contains(&failure.cause));
        }
    }
}

#[test]
fn a_rewrite_in_place_is_one_cause() {
    let contents = [vec![b'a'; 5000], vec![b'b'; 14000], vec![b'c'; 9000]];
    let sweep = |empties_first: bool| {
        let (written, valid) = (contents.clone(), contents.clone());
        let workload = Step::function(move |disk| {
            let file = File::options().write(true).open(disk.path().join("db"))?;
            for content in &written[1..] {
                if empties_first {
                    file.set_len(0)?;
                }
                file.write_all_at(content, 0)?;
                file.sync_all()?;
                if !empties_first {
                    file.set_len(content.len() as u64)?;
                }
            }
            Ok(())
        });
        let check = Step::function(move |disk| {
            if valid.contains(&std::fs::read(disk.path().join("db"))?) {
                Ok(())
            } else {
                Err("damaged".into())
            }
        });
        Sweep::new(workload, check).setup(shell("head -c 5000 /dev/zero | tr '\\0' a > db"))
    };
    for model in [Model::Posix, Model::Ext4] {
        for empties_first in [false, true] {
            assert_causes(sweep(empties_first).model(model), &["/db: overwritten in place"]);
        }
    }
}

#[test]
fn one_write_is_not_told_to_sync_between_its_parts() {
    // The kernel splits the longer write into three calls.
    for bytes in [7, 3 << 20] {
        let workload = format!("dd if=record of=log bs={bytes} conv=notrunc,fsync status=none");
        let sweep = Sweep::new(shell(&workload), shell("[ ! -s log ] || cmp log record"))
            .setup(shell(&format!(": > log; yes | head -c {bytes} > record")));
        assert_causes(sweep.faults([Fault::PowerLoss]), &[TORN]);
    }
}

#[test]
fn a_vectored_write_is_not_told_to_sync_between_its_parts() {
    let workload = Step::function(|disk| {
        let mut log = File::options().write(true).open(disk.path().join("log"))?;
        // The kernel sends at most 256 buffers in one call.
        assert_eq!(log.write_vectored(&[IoSlice::new(&[1; 64]); 600]).unwrap_or(38400), 38400);
        Ok(log.sync_all()?)
    });
    let check = Step::function(|disk| {
        let log = std::fs::read(disk.path().join("log"))?;
        if log[38399] == 0 || log.starts_with(&[1; 38400]) { Ok(()) } else { Err("damaged".into()) }
    });
    let sweep = Sweep::new(workload, check).setup(shell("head -c 100000 /dev/zero > log"));
    assert_causes(sweep.faults([Fault::PowerLoss]), &[TORN]);
}

#[test]
fn writes_that_cover_a_file_are_a_rewrite_unless_a_sync_between_them_would_help() {
    let sweep = |check: &str| {
        Sweep::new(
            shell("yes | dd of=db bs=4096 count=2 iflag=fullblock conv=notrunc,fsync status=none"),
            shell(check),
        )
        .setup(shell("head -c 8192 /dev/zero | tee old > db; yes | head -c 8192 > new"))
    };
    assert_causes(sweep("cmp db old || cmp db new"), &["/db: overwritten in place"]);
    // Here the second block is the commit mark of the first.
    assert_causes(
        sweep("cmp -i 4096 db old || cmp -n 4096 db new"),
        &["/db: unsynced changes reached the disk out of order: a sync between them is missing"],
    );
}

#[test]
fn a_preallocated_log_of_large_records_is_not_a_rewrite() {
    let append = "dd if=record of=log bs=1100000 seek=$n conv=notrunc,fsync status=none";
    let check = "cmp -n 1100000 log /dev/zero || cmp -n 1100000 log record";
    let sweep = Sweep::new(shell(&format!("for n in 0 1; do {append}; done")), shell(check))
        .setup(shell("head -c 2200000 /dev/zero > log; yes | head -c 1100000 > record"));
    assert_causes(sweep.faults([Fault::PowerLoss]), &[TORN]);
}

#[test]
fn a_reader_that_rejects_an_incomplete_append_is_one_cause() {
    let workload =
        "for n in 1 2; do dd if=record of=log bs=8192 oflag=append conv=notrunc status=none; done; sync log";
    let check = "[ ! -s log ] || cmp log record || cat record record | cmp log";
    let sweep =
        Sweep::new(shell(workload), shell(check)).setup(shell(": > log; yes | head -c 8192 > record"));
    assert_causes(sweep, &[TORN]);
}

#[test]
fn errors_that_one_call_ignores_are_one_cause() {
    let sweep = Sweep::new(shell("exec > file; echo data || true"), shell("[ ! -e file ] || [ -s file ]"));
    let report = run(sweep.faults([Fault::Full, Fault::Eio, Fault::SpaceReturns]));
    let [failure] = report.failures.as_slice() else { panic!("{report}") };
    assert_eq!(failure.cause, "/file: an error from write went unreported: the workload exited with 0");
    assert_eq!(failure.points.len(), 3, "{report}");
}

#[test]
fn files_that_are_named_after_a_hash_share_their_cause() {
    let workload =
        "for name in ab/0a1b2c3d4e5f6a7b c1/ffee00ddcc11bbaa; do echo data > tmp; mv tmp $name; done";
    let sweep = Sweep::new(shell(workload), shell("[ -z \"$(find ab c1 -type f -empty)\" ]"));
    let cause = "/ab/0a1b2c3d4e5f6a7b: renamed before its data was synced";
    assert_causes(sweep.setup(shell("mkdir ab c1")).faults([Fault::PowerLoss]), &[cause]);
}
