//! Converts the user-supplied path of a fault rule into globs relative to the root of the mount.

use std::path::{Path, PathBuf};

/// Whether a path component is a pattern and not a name.
pub(crate) fn is_pattern(component: &str) -> bool {
    component.contains(['*', '?', '[', '{', '\\'])
}

/// Converts a rule's `path` into globs. `roots` are the absolute paths at which the mount can be reached. Returns no
/// globs if `path` leads outside the mount.
pub(super) fn globs(path: &str, roots: &[PathBuf]) -> Vec<String> {
    if path.is_empty() {
        return vec![String::new()];
    }
    // Try an absolute path both with the mount point stripped and as relative to the root of the mount.
    let inside = roots.iter().filter_map(|root| Path::new(path).strip_prefix(root).ok()?.to_str());
    let mut globs = Vec::new();
    for components in inside.chain([path]).filter_map(components) {
        let glob = components.join("/");
        match components.last() {
            None => globs.push("**".to_owned()),
            // The path may name a directory, so match everything below it as well.
            Some(last) if !is_pattern(last) || path.ends_with('/') => {
                globs.extend([format!("{glob}/**"), glob])
            }
            Some(_) => globs.push(glob),
        }
    }
    globs
}

fn components(path: &str) -> Option<Vec<&str>> {
    let mut components = Vec::new();
    for component in path.split('/') {
        match component {
            "" | "." => {}
            ".." => drop(components.pop()?),
            name => components.push(name),
        }
    }
    Some(components)
}
