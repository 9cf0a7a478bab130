//! `quotafs run`, `trace` and `sweep`.

use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::daemon::{Fixture, shell};

/// Runs a shell script and returns its exit code, stdout and stderr. Panics if it leaves files in `TMPDIR`.
#[track_caller]
fn run(fixture: &Fixture, script: &str) -> (i32, String, String) {
    let output = shell(fixture.path(), &format!("mkdir tmp; export TMPDIR=$PWD/tmp; {script}"));
    std::fs::remove_dir(fixture.path().join("tmp")).unwrap_or_else(|error| panic!("{error}: {output:?}"));
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

fn write_script(path: &Path, body: &str) {
    std::fs::write(path, body).unwrap();
    std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
}

#[test]
fn run_passes_on_the_exit_code_and_cleans_up() {
    let fixture = Fixture::new();
    write_script(&fixture.path().join("fill"), "#!/bin/sh\nhead -c 2M /dev/zero > big; wc -c < big; exit 7");
    for command in ["./fill", "sh -u fill"] {
        let (code, output, errors) = run(&fixture, &format!("quotafs run --quota 1Mi -- {command}"));
        assert_eq!((code, &*output), (7, "1048576\n"), "{errors}");
        assert!(errors.contains("No space left"), "{errors}");
    }
    assert_eq!(run(&fixture, "quotafs run -- sh -c 'kill -KILL $$'").0, 137);
    assert_eq!(run(&fixture, "quotafs run -- no-such-program").0, 127);
    assert_eq!(run(&fixture, "quotafs run --faults missing -- true").0, 2);
}

#[test]
fn run_makes_the_disk_durable_at_a_sync() {
    let script = "quotafs run --power-loss -- sh -ec 'echo > kept; sync; echo > lost; quotafs crash . >&2; ls \"$PWD\"'";
    let (code, output, errors) = run(&Fixture::new(), script);
    assert_eq!((code, &*output), (0, "kept\n"), "{errors}");
}

#[test]
fn run_ends_a_hanging_command_at_a_signal() {
    let fixture = Fixture::new();
    let script = "quotafs run -- sh -c 'quotafs fault . add h --hang --on mkdir
            (until quotafs events . | grep -q mkdir; do sleep 0.05; done; kill $PPID) & mkdir d; exec sleep 1000'";
    assert_eq!(run(&fixture, script).0, 143);
}

#[test]
fn run_keeps_the_power_off_for_a_whole_script_and_reports_unfired_rules() {
    let fixture = Fixture::new();
    let rules = "[[fault]]\nname = 'cut'\noperations = 'mkdir'\neffect = { power_loss = 'nothing' }\n\
                 [[fault]]\nname = 'idle'\npath = 'none'\neffect = { errno = 5 }";
    std::fs::write(fixture.path().join("faults.toml"), rules).unwrap();
    let (code, _, errors) =
        run(&fixture, "quotafs run --faults faults.toml -- sh -c 'mkdir d || touch file'");
    assert_eq!(code, 1);
    assert!(errors.contains("rule `idle` never fired") && !errors.contains("`cut`"), "{errors}");
}

#[test]
#[ignore = "needs root, or unprivileged user namespaces"]
fn run_covers_a_directory_for_its_command_only() {
    let fixture = Fixture::new();
    std::fs::write(fixture.backing().join("old"), [1; 8192]).unwrap();
    let script = "cd backing; quotafs run --quota 16Ki --over . -- sh -c '
        head -c 1M /dev/zero > new; quotafs quota . 20Ki > /dev/null; echo x > more
        ! grep \"$PWD\\ .*fuse\" /proc/$PPID/mountinfo' && wc -c < new && ls";
    let (code, output, errors) = run(&fixture, script);
    assert_eq!((code, &*output), (0, "8192\nmore\nnew\nold\n"), "{errors}");
}

#[test]
#[ignore = "needs root, or unprivileged user namespaces"]
fn run_and_sweep_work_without_root_in_a_user_namespace() {
    let fixture = Fixture::new();
    for command in [
        "run --quota 4Ki -- sh -c '! head -c 1M /dev/zero > big'",
        "run --quota 4Ki --over backing -- sh -c '! head -c 1M /dev/zero > backing/big && [ $(id -u) = 1000 ]'",
        "sweep --setup 'mkdir -m 555 d' --check true -- sh -c 'umask 277; echo x > file; sync file'",
    ] {
        let (code, output, errors) =
            run(&fixture, &format!("unshare --map-user=1000 --map-group=1000 quotafs {command}"));
        assert_eq!(code, 0, "{command}: {output}{errors}");
    }
}

#[test]
#[ignore = "needs root"]
fn a_write_is_short_although_proc_belongs_to_another_pid_namespace() {
    // On most machines, the ids of a new namespace's first threads also exist outside it.
    let script = "unshare --pid --fork quotafs run --quota 8Ki -- \
                  sh -c 'dd if=/dev/zero of=file bs=10000 count=1; stat -c %s file'";
    let (code, output, errors) = run(&Fixture::new(), script);
    assert_eq!((code, output.as_str()), (0, "8192\n"), "{errors}");
}

#[test]
fn trace_shows_the_process_paths_range_and_result() {
    let fixture = Fixture::new();
    let script = "quotafs trace --json --on changes --quota 4Ki -- sh -c 'head -c 4k /dev/zero > a; mv a b; echo x >> b'";
    let (code, output, _) = run(&fixture, script);
    let fields = |line: &str| {
        let call: Value = serde_json::from_str(line).unwrap();
        json!(
            ["program", "operation", "path", "other_path", "offset", "length", "bytes", "error"]
                .map(|name| &call[name])
        )
    };
    let expected = [
        json!(["sh", "create", "a", null, 0, 0, null, null]),
        json!(["head", "write", "a", null, 0, 4096, 4096, null]),
        json!(["mv", "rename", "a", "b", 0, 0, null, null]),
        json!(["sh", "write", "b", null, 4096, 2, null, "ENOSPC"]),
    ];
    assert_eq!((code, output.lines().map(fields).collect::<Vec<_>>()), (1, expected.to_vec()));
}

#[test]
fn trace_follows_a_mount_until_it_is_interrupted() {
    let fixture = Fixture::new();
    fixture.mount(&[]);
    let mut trace = Command::new(env!("CARGO_BIN_EXE_quotafs"));
    trace
        .args(["trace", "--on", "write"])
        .arg(fixture.mountpoint())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut trace = trace.spawn().unwrap();
    BufReader::new(trace.stderr.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
    std::fs::write(fixture.mountpoint().join("a\nb"), "data").unwrap();
    kill_process(Pid::from_child(&trace), Signal::INT).unwrap();
    let output = String::from_utf8(trace.wait_with_output().unwrap().stdout).unwrap();
    assert!(output.ends_with(&format!("[{}] write /a\\nb 0+4 = 4\n", std::process::id())), "{output}");
}

#[test]
fn sweep_saves_each_failure_with_a_replay_and_reports_as_json_and_junit() {
    let fixture = Fixture::new();
    write_script(&fixture.path().join("save"), "#!/bin/sh\nset -e\necho new > tmp; mv tmp conf");
    let script = r#"quotafs sweep --json --junit junit.xml --save 'sa ved' --setup 'echo old > conf' \
        --check 'grep -q . conf || { echo "<empty> & lost"; echo repaired > conf; exit 1; }' --faults power-loss -- ./save"#;
    let (code, output, errors) = run(&fixture, script);
    assert_eq!(code, 1, "{errors}");
    let report: Value = serde_json::from_str(&output).unwrap();
    assert_eq!(report["notes"], serde_json::json!([]), "sync(2) is seen");
    let [failure] = &report["failures"].as_array().unwrap()[..] else { panic!("{report}") };
    assert_eq!(failure["cause"], "/conf: renamed before its data was synced");
    assert_eq!(std::fs::read(Path::new(failure["saved"].as_str().unwrap()).join("disk/conf")).unwrap(), b"");
    let junit = std::fs::read_to_string(fixture.path().join("junit.xml")).unwrap();
    assert!(junit.contains("failures=\"1\"") && junit.contains("&lt;empty&gt; &amp; lost"), "{junit}");

    let replay = failure["replay"].as_str().unwrap().replace(" sweep ", " sweep --save again ");
    let (code, output, _) = run(&fixture, &replay);
    assert!(
        code == 1 && output.contains("renamed before its data") && output.contains("\n1 of "),
        "{output}"
    );
}

#[test]
fn the_readme_sweep_fails_as_shown_and_passes_with_its_fix() {
    let fixture = Fixture::new();
    let readme = include_str!("../../README.md").split_once("## Find a bug").unwrap().1;
    let block = |start| readme.split_once(start).unwrap().1.split_once("```").unwrap().0;
    let script = block("```sh\n").replace("quotafs sweep", "quotafs sweep --save saved");
    let (code, output, _) = run(&fixture, &script);
    assert_eq!(code, 1);
    assert!(output.lines().take(3).eq(block("```text\n").lines().take(3)), "{output}");
    assert_eq!(run(&fixture, &script.replace("mv ", "sync tmp; mv ")).0, 0);
}

#[test]
fn a_workload_in_a_sweep_can_sync_by_command() {
    let fixture = Fixture::new();
    let script = "quotafs sweep --check '! read -r saved || [ -s file ]' -- sh -ec 'echo x > file; quotafs sync .; echo saved'";
    let (code, output, errors) = run(&fixture, script);
    assert_eq!(code, 0, "{output}{errors}");
}

#[test]
fn a_power_loss_treats_a_store_like_a_write() {
    let crash = |option| format!("sh quotafs crash $QUOTAFS_DIR {option}");
    let rule = "sh quotafs fault $QUOTAFS_DIR add cut --on mkdir --effect power_loss=everything; mkdir d";
    for way in ["write", "store"] {
        for (steps, expected) in [
            (crash(""), "old"),
            (crash("--everything"), "new"),
            (format!("syncfs, {}", crash("")), "new"),
            (format!("sync, {}", crash("")), "new"),
            (rule.to_owned(), "new"),
        ] {
            let fixture = Fixture::new();
            let act = crate::actor::command(&format!("{way} a new, {steps}"));
            let script = format!("printf old > a; printf new > new; sync a new .; {act} >&2; cat a");
            write_script(&fixture.path().join("script"), &format!("#!/bin/sh\n{script}"));
            let (_, found, errors) = run(&fixture, "quotafs run --power-loss -- ./script");
            assert_eq!(found, expected, "{way}, {steps}: {errors}");
        }
    }
}

#[test]
#[ignore = "needs root"]
fn a_missing_fuse_device_is_named() {
    let script = "unshare --mount sh -c 'mount -t tmpfs none /dev && quotafs run -- true'";
    let (code, _, errors) = run(&Fixture::new(), script);
    assert!(
        code == 125 && errors.contains("cannot open /dev/fuse") && errors.contains("modprobe"),
        "{errors}"
    );
}
