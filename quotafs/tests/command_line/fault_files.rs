//! Tests fault rule files and the documented examples of each effect.

use std::path::Path;

use serde_json::Value;

use super::daemon::{Fixture, quotafs};

/// The code spans in a row of a Markdown table.
fn code(row: &str) -> Vec<&str> {
    row.split('`').skip(1).step_by(2).collect()
}

/// Splits a command into words, with just enough shell quoting for the documentation's examples.
fn words(command: &str) -> Vec<&str> {
    match command.split_once(" '") {
        Some((option, quoted)) => vec![option, quoted.trim_end_matches('\'')],
        None => command.split(' ').collect(),
    }
}

#[test]
fn every_documented_effect_and_condition_is_accepted() {
    let document = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/quotafs/faults.md");
    let document = std::fs::read_to_string(document).unwrap();
    let fixture = Fixture::new();
    let file = fixture.path().join("faults.toml");
    let load = |text: &str| {
        std::fs::write(&file, text).unwrap();
        fixture.run("fault", &["load", file.to_str().unwrap()]);
        fixture.json("fault", &["list"])[0]["rule"].clone()
    };
    let (example, _) = document.split_once("```toml\n").unwrap().1.split_once("```").unwrap();
    std::fs::write(&file, example).unwrap();
    fixture.mount(&["--faults", file.to_str().unwrap(), "--seed", "3", "--power-loss"]);
    assert_eq!(fixture.json("fault", &["list"])[1]["rule"]["name"], "aborted-journal");

    let rows = document.lines().filter(|line| line.starts_with("| "));
    let (mut effects, mut conditions) = (0, 0);
    for row in rows {
        let cells = code(row);
        if let Some(text) = cells.iter().find(|cell| cell.starts_with("effect = ")) {
            let loaded: Value = load(&format!("[[fault]]\nname = \"example\"\n{text}\n"));
            let command = [&["add", "example"], &words(cells.last().unwrap())[..]].concat();
            fixture.run("fault", &command);
            assert_eq!(fixture.json("fault", &["list"])[0]["rule"], loaded, "{row}");
            effects += 1;
        } else if let Some(text) = cells.iter().find(|cell| cell.starts_with("only = ")) {
            load(&format!("[[fault]]\nname = \"example\"\neffect = \"hang\"\n{text}\n"));
            conditions += 1;
        }
    }
    assert_eq!((effects, conditions), (30, 13));
    fixture.run("unmount", &[]);
}

#[test]
fn a_file_with_a_mistake_is_refused_with_its_line_and_changes_nothing() {
    let fixture = Fixture::new();
    fixture.mount(&["--quota", "1MiB"]);
    fixture.run("fault", &["add", "kept", "--errno", "EIO", "--at", "none"]);

    let file = fixture.path().join("faults.toml");
    let good = "[[fault]]\nname = \"a\"\neffect = \"hang\"\n\n";
    for (bad, reasons) in [
        (
            "[[fault]]\nname = \"b\"\neffect = \"hang\"\npaht = \"x\"",
            ["line 8", "unknown field `paht`, expected one of"],
        ),
        ("[[fault]]\nname = \"b\"\neffect = \"hung\"", ["line 7", "unknown value `hung`, expected one of"]),
        ("[[fault]]\nname = \"b\"\neffect = { errno = \"EFUN\" }", ["line 7", "there are EIO, ENOSPC"]),
        (
            "[[fault]]\nname = \"b\"\noperations = [\"wite\"]\neffect = \"hang\"",
            ["line 7", "there are data, sync"],
        ),
        ("[[fault]]\nname = \"b\"\neffect = \"hang\"\npath = \"a[b\"", ["line 5", "is no path glob"]),
        (
            "[[fault]]\nname = \"b\"\noperations = [\"read\"]\neffect = \"lost\"",
            ["line 5", "it is for write"],
        ),
        (
            "[[fault]]\nname = \"b\"\noperations = [\"read\"]\neffect = { errno = \"ENOSPC\" }",
            ["line 5", "it is for"],
        ),
        (
            "[[fault]]\nname = \"b\"\neffect = \"hang\"\nonly = { probability = 2 }",
            ["line 5", "`probability` is from 0 to 1"],
        ),
        (
            "[[fault]]\nname = \"b\"\neffect = \"hang\"\nonly = { path_regex = \"(\" }",
            ["line 5", "is no regular expression"],
        ),
        ("[[fault]]\nname = \"b\"\neffect = \"not_durable\"", ["rule `b`", "mount with --power-loss"]),
        ("[[fault]]\nname = \"a\"\neffect = \"hang\"", ["line 5", "there is another of this name"]),
    ] {
        std::fs::write(&file, format!("{good}{bad}\n")).unwrap();
        let output = quotafs([Path::new("fault"), &fixture.mountpoint(), Path::new("load"), &file]);
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{error}");
        assert!(reasons.iter().all(|reason| error.contains(reason)), "{bad}\n{error}");
        assert_eq!(fixture.json("fault", &["list"]).as_array().unwrap().len(), 1);
        assert_eq!(fixture.json("fault", &["list"])[0]["rule"]["name"], "kept");
    }

    fixture.run("unmount", &[]);
}
