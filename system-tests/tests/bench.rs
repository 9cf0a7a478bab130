//! Checks that each benchmark runs against Plimsoll and reports its measurements. No speed is asserted.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;

fn bench(directory: &Path, arguments: &str) -> anyhow::Result<String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_system-tests"));
    let output = command.arg("bench").args(arguments.split_whitespace()).current_dir(directory).output()?;
    let stdout = String::from_utf8(output.stdout)?;
    let stderr = String::from_utf8(output.stderr)?;
    ensure!(output.status.success(), "{stdout}{stderr}");
    let must_warn = cfg!(debug_assertions) && !arguments.contains("--summarize");
    ensure!(stderr.contains("this is an unoptimized build") == must_warn, "{stderr}");
    Ok(stdout)
}

/// Runs the benchmarks named in `rows` with very little data, and returns `target/name` for each measurement.
fn measure(directory: &Path, nodes: u8, rows: &str) -> anyhow::Result<BTreeSet<String>> {
    let size = "--rounds 1 --round-mib 2 --warm-up-mib 0 --latency-time 100ms";
    let disk = directory.display();
    bench(
        directory,
        &format!("--target plimsoll --nodes {nodes} --rows {rows} {size} --disk {disk} --json out.json"),
    )?;
    let figures: Vec<Value> = serde_json::from_slice(&std::fs::read(directory.join("out.json"))?)?;
    let name = |figure: &Value| {
        let number = |field| figure.get(field).and_then(Value::as_f64);
        let text = |field| figure.get(field).and_then(Value::as_str).context("a field is missing");
        ensure!(["median", "lowest", "highest"].map(number).iter().all(Option::is_some), "{figure}");
        ensure!(number("nodes") == Some(nodes.into()), "{figure}");
        // CPU time may be zero, because a tiny round can take less than one clock tick.
        ensure!(number("median") > Some(0.0) || text("name")?.contains("CPU"), "{figure}");
        Ok(format!("{}/{}", text("target")?, text("name")?))
    };
    figures.iter().map(name).collect()
}

#[test]
fn every_row_without_java_reports_figures() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let rows = "small-records,lz4,zstd,transactions,tls,five-groups,latency,connections,flush,cold-reads,\
                compaction,recovery";
    let names = measure(directory.path(), 1, rows)?;
    let reported = names.iter().filter_map(|name| Some(name.strip_prefix("plimsoll/")?.split_once(':')?.0));
    assert_eq!(BTreeSet::from_iter(reported), BTreeSet::from_iter(rows.split(',')));
    Ok(())
}

#[test]
fn the_default_rows_keep_their_released_figures_on_three_nodes() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let names = measure(directory.path(), 3, "restart,raw,librdkafka,single-records")?;
    for name in [
        "plimsoll/start to first answer, ms",
        "plimsoll/resident when idle, MiB",
        "plimsoll/resident when loaded, MiB",
        "plimsoll/produced, MiB/s",
        "plimsoll/broker CPU s per GiB consumed",
        "plimsoll/raw: consumed, MiB/s",
        "plimsoll/single records: p99, ms",
        "a bare echo/single records: p50, ms",
        "floor/raw: broker CPU s per GiB produced",
    ] {
        assert!(names.contains(name), "{name} is not in {names:?}");
    }
    let table = bench(directory.path(), "--summarize out.json --svg out.svg")?;
    assert!(
        table.contains("3 nodes plimsoll | floor") && table.contains("| raw: produced, MiB/s |"),
        "{table}"
    );
    assert!(std::fs::read_to_string(directory.path().join("out.svg"))?.contains("raw: produced, MiB/s"));
    Ok(())
}
