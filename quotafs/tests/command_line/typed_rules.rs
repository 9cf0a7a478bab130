//! Fault rules accept common spellings, and a rule that cannot fire is reported to the user.

use serde_json::json;

use super::daemon::{Fixture, shell};

fn mounted() -> Fixture {
    let fixture = Fixture::new();
    std::fs::create_dir(fixture.backing().join("wal")).unwrap();
    std::os::unix::fs::symlink("mount", fixture.path().join("link")).unwrap();
    fixture.mount(&["--power-loss"]);
    fixture
}

fn errors(fixture: &Fixture, script: &str) -> String {
    String::from_utf8(shell(fixture.path(), script).stderr).unwrap()
}

#[test]
fn a_path_can_be_absolute_relative_or_a_directory() {
    let fixture = mounted();
    for (directory, at) in [
        (".", "$PWD/mount/wal/a.log"),
        (".", "$PWD/link/wal/*.log"),
        (".", "$PWD/mount/**/a.log"),
        (".", "$PWD/backing/wal"),
        (".", "./mount/wal"),
        (".", "./wal/a.log"),
        (".", "wal"),
        (".", "w*/"),
        (".", "/wal//./a.log"),
        ("mount/wal", "./a.log"),
        ("mount/wal", "../wal"),
        ("mount/wal", "."),
    ] {
        let script = format!(
            "m=$PWD/mount; (cd {directory}; quotafs fault $m add r --errno EIO --on write --at \"{at}\") &&
             ! echo x > $m/wal/a.log && echo x > $m/other"
        );

        let output = shell(fixture.path(), &script);
        assert!(output.status.success(), "{at}: {output:?}");
    }
}

#[test]
fn rules_that_cannot_fire_or_never_did_are_reported() {
    let fixture = mounted();
    for (options, message) in [
        ("--at ../outside", "it leads out of the mount"),
        ("--at /etc/passwd", "is not in the mount"),
        ("--at mount/wal", "write `./mount/wal`"),
        ("--only nth=3,every=2", "can never fire"),
        ("--on fsync --only bytes=[0,4k]", "can never fire"),
    ] {
        let errors = errors(&fixture, &format!("quotafs fault mount add r --errno EIO {options}"));
        assert!(errors.contains(message), "{options}: {errors}");
    }
    let turned_off = "quotafs fault mount add r --errno EIO --only probability=0 && echo accepted >&2";
    assert!(errors(&fixture, turned_off).ends_with("`probability` is 0\naccepted\n"));
    assert!(fixture.run("fault", &["list"]).ends_with("never fired: r\n"));
    assert!(errors(&fixture, "quotafs unmount mount").contains("rule `r` never fired"));
}

#[test]
fn values_need_no_quotes_and_take_units() {
    let fixture = mounted();
    for (options, field, value) in [
        ("--errno 5", "/effect/errno", json!("EIO")),
        ("--errno enospc --on changes", "/effect/errno", json!("ENOSPC")),
        ("--effect errno=28", "/effect/errno", json!("ENOSPC")),
        ("--effect failed_sync=clean --on sync", "/effect/failed_sync", json!("clean")),
        ("--effect torn_bytes=4Ki", "/effect/torn_bytes", json!(4096)),
        ("--delay 1.5s --on close", "/effect/delay_ms", json!(1500)),
        ("--hang --only program=java --only for_ms=1h30m", "/only/for_ms", json!(5_400_000)),
        ("--hang --only 'bytes = [4k, 64 MiB], nth = 2'", "/only/bytes", json!([4000, 64 << 20])),
        ("--hang --only 'path_regex=\"a{1,2}\"'", "/only/path_regex", json!("a{1,2}")),
    ] {
        assert_eq!(errors(&fixture, &format!("quotafs fault mount add r --at none {options}")), "");
        assert_eq!(fixture.json("fault", &["list"])[0]["rule"].pointer(field), Some(&value), "{options}");
    }
}

#[test]
fn parse_errors_avoid_serde_jargon() {
    let fixture = mounted();
    for (options, message) in [
        ("--effect torn_bytes", "needs a value"),
        ("--effect hang=1", "takes no value"),
        ("--effect hung", "unknown value `hung`"),
        ("--effect torn_bytes=1,short_bytes=2", "a rule has one effect"),
        ("--effect torn_bytes=-1", "expected a number of bytes"),
        ("--effect delay_uniform_ms=5", "two numbers"),
        ("--hang --only nth=often", "expected a whole number"),
        ("--hang --only nth", "needs a value"),
        ("--hang --only 'nth=1 hits=2'", "needs a comma"),
        ("--hang --only for_ms=soon", "is not a duration"),
        ("--errno 999", "is not an error that a filesystem returns"),
    ] {
        let errors = errors(&fixture, &format!("quotafs fault mount add r --at none {options}"));
        assert!(errors.contains(message), "{options}: {errors}");
        assert!(!["variant", "u64", "struct", "tuple"].iter().any(|term| errors.contains(term)), "{errors}");
    }
}
