//! The controller's faults in `ci/known-failures.txt`.

pub(crate) fn is_listed(name: &str) -> bool {
    let list = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../ci/known-failures.txt"));
    list.unwrap().lines().any(|line| line.split_whitespace().take(2).eq(["controller", name]))
}
