//! Every claim in SEMANTICS.md must name an existing test.

use std::collections::BTreeSet;
use std::path::Path;

/// The names of all test functions below a directory.
fn tests_in(directory: &Path, found: &mut BTreeSet<String>) {
    for entry in std::fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let path = entry.path();
        if path.is_dir() {
            tests_in(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = std::fs::read_to_string(path).unwrap();
            let after_attribute = source.split("#[test]").skip(1);
            let names = after_attribute
                .filter_map(|text| text.split_once("fn ")?.1.split('(').next().map(str::to_owned));
            found.extend(names);
        }
    }
}

#[test]
fn each_claim_names_a_test_that_exists() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut tests = BTreeSet::new();
    tests_in(&directory.join("src"), &mut tests);
    tests_in(&directory.join("tests"), &mut tests);
    let document = std::fs::read_to_string(directory.join("SEMANTICS.md")).unwrap();
    let (claims, _) = document.split_once("## What FUSE cannot do").unwrap();
    for claim in claims.split("\n- ").skip(1) {
        let claim = claim.split("\n\n").next().unwrap();
        let (_, holders) = claim.rsplit_once('—').unwrap_or_else(|| panic!("no test is named for: {claim}"));
        for name in holders.split('`').skip(1).step_by(2) {
            assert!(tests.contains(name), "there is no test `{name}`, named for: {claim}");
        }
    }
}
