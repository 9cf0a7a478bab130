//! Checks that Plimsoll's responses to the non-generated conformance cases match the responses recorded from Apache
//! Kafka.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

fn replay(arguments: &[&str]) -> anyhow::Result<(Output, String)> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_system-tests"));
    let output = command.args(["conformance", "--recorded"]).args(arguments).output()?;
    let text = String::from_utf8_lossy(&[output.stderr.as_slice(), &output.stdout].concat()).into_owned();
    Ok((output, text))
}

#[test]
#[ignore = "long"]
fn long_plimsoll_agrees_with_the_recordings() -> anyhow::Result<()> {
    let (output, text) = replay(&["--jobs", "8"])?;
    assert!(output.status.success(), "{text}");
    Ok(())
}

#[test]
fn a_wrong_response_a_stale_entry_and_a_changed_case_fail() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let write = |name: &str, text: &str| fs::write(directory.path().join(name), text);
    for name in ["cases", "recorded"] {
        fs::create_dir(directory.path().join(name))?;
    }
    let properties = Path::new(env!("CARGO_MANIFEST_DIR")).join("conformance/server.properties");
    write("server.properties", &fs::read_to_string(properties)?)?;
    write("intended-differences.md", "")?;
    write("known-faults.md", "- Fixed since.\n  - `*: Fetch *`\n")?;
    write("cases/area.txt", "case one\n  Heartbeat v0 GroupId=@g\n")?;
    let checksum = crc_fast::crc32_iscsi(b"Heartbeat v0 GroupId=@g");
    write("recorded/area.txt", &format!("\ncase area/one {checksum:08x}\n  1 Heartbeat v0 => {{}}\n"))?;
    let arguments = ["--directory", &directory.path().to_string_lossy()];

    let (output, text) = replay(&arguments)?;
    assert_eq!(output.status.code(), Some(1), "{text}");
    for expected in
        ["(area.txt:2)", "ErrorCode: - -> UnknownMemberId", "conformance area/one", "STALE known-faults.md:2"]
    {
        assert!(text.contains(expected), "{text}");
    }

    write("cases/area.txt", "case one\n  Heartbeat v1 GroupId=@g\n")?;
    let (output, text) = replay(&arguments)?;
    assert_eq!(output.status.code(), Some(2), "{text}");
    assert!(text.contains("area/one has changed since it was recorded"), "{text}");
    Ok(())
}
