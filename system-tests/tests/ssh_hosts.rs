//! Tests `run --hosts`, in which the runner copies itself to remote machines and runs a scenario there. The test
//! replaces `ssh` with a script that runs commands locally in a separate home directory, and uses a different
//! loopback address for each machine.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

const SSH: &str = r#"#!/bin/sh
if [ "$1" = -G ]; then echo "hostname $2"; exit; fi
while [ "$1" = -o ]; do shift 2; done
shift
exec sh -c "$*"
"#;

#[test]
fn a_scenario_runs_on_ssh_hosts() {
    let home = tempfile::tempdir().unwrap();
    let ssh = home.path().join("ssh");
    fs::write(&ssh, SSH).unwrap();
    fs::set_permissions(&ssh, fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", home.path().display(), std::env::var("PATH").unwrap());
    let network = format!("127.{}.{}", rand::random_range(1..=254), rand::random_range(0..=254));
    let hosts: Vec<_> = (1..=3).map(|host| format!("{network}.{host}")).collect();
    let report = home.path().join("report");

    let output = Command::new(env!("CARGO_BIN_EXE_system-tests"))
        .args(["run", "one-directory-fills", "--hosts", &hosts.join(","), "--report"])
        .arg(&report)
        .env("PATH", path)
        .env("HOME", home.path())
        .output()
        .unwrap();

    let printed =
        format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{printed}");
    assert!(home.path().join(".cache/plimsoll").is_dir(), "nothing was copied: {printed}");
    let record = fs::read_to_string(report.join("run.json")).unwrap();
    assert!(record.contains("\"clocks\""), "{record}");
}
