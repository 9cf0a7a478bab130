//! The modules of `broker/src`, `storage/src/log`, `metadata/src/quorum` and `system-tests/src` depend on each other
//! in one direction only.

use std::path::{Path, PathBuf};

use regex::Regex;

/// The modules of `broker/src`. Each may use only those listed after it.
const LAYERS: &[&str] = &[
    "cli",
    "node",
    "migration",
    "metrics",
    "api",
    "pressure",
    "tiering",
    "share",
    "telemetry",
    "coordinators",
    "replica",
    "lifecycle",
    "network",
    "quotas",
    "credentials",
    "config",
    "log_levels",
    "controller_files",
    "program_files",
    "memory",
    "join",
];

/// The modules of `storage::log`. Each may use only those after it.
const LOG_LAYERS: &[&str] = &[
    "tests",
    "offline",
    "copy",
    "offload",
    "retention",
    "repair",
    "compaction",
    "open",
    "write",
    "epoch_gaps",
    "read",
    "state",
    "segment",
    "epochs",
    "partition_metadata",
    "identity",
    "io",
    "names",
    "config",
    "defaults",
];

/// The modules of `metadata::quorum`. Each may use only those after it.
const QUORUM_LAYERS: &[&str] = &[
    "migration",
    "lifecycle",
    "join",
    "imported",
    "elections",
    "minority",
    "reachability",
    "supervisor",
    "join_plan",
    "handler",
    "voters",
    "logged",
    "publish",
    "member",
    "instance",
    "divergence",
    "network",
    "transfer",
    "log_store",
    "state_machine",
    "journal",
    "slots",
    "inspect",
    "forced",
    "initial_voters",
    "applied",
    "voter_records",
    "metadata_log",
    "stall",
    "checkpoint",
    "config",
    "error",
    "disk",
    "format",
    "ids",
];

/// The modules of the runner. Each may use only those after it.
const RUNNER_LAYERS: &[&str] = &[
    "cli",
    "testbed",
    "soak",
    "chaos",
    "scenarios",
    "bench",
    "conformance",
    "engine",
    "plan",
    "cluster",
    "check",
    "report",
    "clients",
    "proxy",
    "protocol",
    "wait",
];

fn sources(path: &Path) -> Vec<PathBuf> {
    if path.is_file() {
        return vec![path.to_owned()];
    }
    path.read_dir().unwrap().flat_map(|entry| sources(&entry.unwrap().path())).collect()
}

/// Asserts that each submodule of `parent`, whose source is in `directory`, uses only modules listed after it in
/// `layers`. Checks both absolute and `super` paths. A name that `parent` re-exports counts as its source module.
fn assert_layered(directory: &str, parent: &str, layers: &[&str]) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join(directory);
    let rank = |module: &str| layers.iter().position(|layer| *layer == module);
    let root_source = std::fs::read_to_string(root.join("mod.rs")).unwrap_or_default();
    let export = Regex::new(r"pub\S* use (\w+)::([^;]*);").unwrap();
    let exports: Vec<[&str; 2]> = export.captures_iter(&root_source).map(|found| found.extract().1).collect();
    let exporter = |name: &str| {
        let has_name = |names: &str| names.split([':', '{', '}', ',']).any(|it| it.trim() == name);
        exports.iter().find(|[_, names]| has_name(names)).and_then(|[module, _]| rank(module))
    };

    for file in sources(&root).into_iter().filter(|file| file.extension().is_some_and(|it| it == "rs")) {
        let relative = file.strip_prefix(&root).unwrap().with_extension("");
        let module = relative.iter().next().unwrap().to_str().unwrap();
        if ["lib", "main", "mod", "deprecated"].contains(&module) {
            continue;
        }
        let own_rank = rank(module).unwrap_or_else(|| panic!("{module} has no layer"));

        let depth = relative.iter().filter(|part| *part != "mod").count();
        let prefix = format!("{parent}::|(?:super::){{{depth}}}");
        let import = Regex::new(&format!(r"[^\w:](?:{prefix})(?:(\w+)|\{{([\w,\s]+)\}})")).unwrap();
        let source = std::fs::read_to_string(&file).unwrap();
        let code: Vec<_> = source.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
        let source = code.join("\n");
        for (_, [names]) in import.captures_iter(&source).map(|found| found.extract()) {
            for used in names.split(',').filter_map(|name| name.split_whitespace().next()) {
                let used_rank = rank(used).or_else(|| exporter(used));
                assert!(used_rank.is_none_or(|rank| rank >= own_rank), "{} uses {used}", file.display());
            }
        }
    }
}

#[test]
fn no_module_uses_a_higher_layer() {
    assert_layered("src", "crate", LAYERS);
}

#[test]
fn no_module_of_the_storage_log_uses_a_higher_layer() {
    assert_layered("storage/src/log", "crate::log", LOG_LAYERS);
}

#[test]
fn no_module_of_the_quorum_uses_a_higher_layer() {
    assert_layered("metadata/src/quorum", "crate::quorum", QUORUM_LAYERS);
}

#[test]
fn no_module_of_the_runner_uses_a_higher_layer() {
    assert_layered("../system-tests/src", "crate", RUNNER_LAYERS);
}
