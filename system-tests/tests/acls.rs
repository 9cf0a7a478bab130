//! Checks that, with an authorizer enabled, Plimsoll's responses to every API match the responses recorded from
//! Apache Kafka.

use std::process::Command;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/conformance-acls");

#[test]
#[ignore = "long"]
fn long_plimsoll_authorizes_as_the_recordings_show() -> anyhow::Result<()> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_system-tests"));
    let output = command.args(["conformance", "--recorded", "--directory", DIRECTORY]).output()?;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stderr, output.stdout].concat()));
    Ok(())
}
