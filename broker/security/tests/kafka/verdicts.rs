//! Plimsoll admits no peer that Kafka refuses, and the manual lists every other difference.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use super::case::{Cases, Refusal};

const MANUAL: &str = include_str!("../../../../docs/reference/security-differences.md");

/// Reads a test data file from the directory `$KAFKA_VERDICTS` if that is set, or else from `tests/kafka`.
fn read(name: &str) -> String {
    let recorded = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka");
    let directory = PathBuf::from(std::env::var_os("KAFKA_VERDICTS").unwrap_or(recorded.into()));
    std::fs::read_to_string(directory.join(name)).unwrap()
}

/// The cases in the last column of the manual's table under `heading`.
fn listed(heading: &str) -> BTreeSet<&'static str> {
    let section = MANUAL.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
    let cells = section.lines().filter_map(|row| row.strip_suffix('|')?.rsplit('|').next());
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
}

#[test]
fn plimsoll_admits_whom_kafka_admits() {
    let cases: Cases = serde_json::from_str(&read("cases.json")).unwrap();
    let verdicts = read("verdicts.tsv");
    let verdicts: BTreeMap<_, _> = verdicts.lines().map(|line| line.split_once('\t').unwrap()).collect();
    assert_eq!(verdicts.len(), cases.cases.len());

    let mut stricter = listed("Refused only by Plimsoll");
    let mut readable = listed("Read only by Plimsoll");
    let mut faults = Vec::new();
    for case in &cases.cases {
        let name = case.name.as_str();
        let kafka = verdicts[name];
        let plimsoll = cases.run(case).map(|verdict| verdict.replace('\n', "\\n"));
        // Treat a refusal in a key store case like a failed start: if Kafka finds no key in the store, it starts
        // but refuses every client.
        let serves_nobody =
            kafka == "does not start" || (kafka == "refused" && name.starts_with("keystore/"));
        let is_expected = match &plimsoll {
            Ok(_) if serves_nobody => readable.remove(name),
            Ok(verdict) => verdict == kafka,
            Err(Refusal::DoesNotStart(cause) | Refusal::Refused(cause)) => {
                assert!(!cause.contains("-secret"), "{name}: {cause}");
                ["does not start", "refused"].contains(&kafka) || stricter.remove(name)
            }
        };
        if !is_expected {
            faults.push(format!("{name}: Kafka: {kafka}; Plimsoll: {plimsoll:?}"));
        }
    }
    faults
        .extend(stricter.union(&readable).map(|name| format!("{name}: the manual lists no real difference")));
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
