//! The modules of `broker/src` depend on each other in one direction only.

use std::path::{Path, PathBuf};

/// Each module may use only those after it.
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
    "program_files",
    "memory",
    "join",
];

fn sources(path: &Path) -> Vec<PathBuf> {
    if path.is_file() {
        return vec![path.to_owned()];
    }
    path.read_dir().unwrap().flat_map(|entry| sources(&entry.unwrap().path())).collect()
}

fn rank(module: &str) -> usize {
    LAYERS.iter().position(|layer| *layer == module).unwrap_or_else(|| panic!("{module} has no layer"))
}

#[test]
fn no_module_uses_a_higher_layer() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let import = regex::Regex::new(r"\bcrate::(?:(\w+)|\{([\w, ]+)\})").unwrap();
    for file in sources(&root) {
        let relative = file.strip_prefix(&root).unwrap().with_extension("");
        let module = relative.iter().next().unwrap().to_str().unwrap();
        if ["lib", "main", "deprecated"].contains(&module) {
            continue;
        }
        let source = std::fs::read_to_string(&file).unwrap();
        for (_, [names]) in import.captures_iter(&source).map(|found| found.extract()) {
            // Every layer re-exports its own former names from `deprecated`.
            for used in names.split(", ").filter(|used| *used != "deprecated") {
                assert!(rank(used) >= rank(module), "{} uses {used}", file.display());
            }
        }
    }
}
