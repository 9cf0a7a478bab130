//! Resolves the path of a fault rule against the caller's working directory and the mount point.

use std::path::{Path, PathBuf};

use super::{Failure, warn};
use crate::control::{Found, find};
use crate::fault::{Rule, is_pattern};

/// Splits a path before its first component that contains a glob pattern.
fn split(path: &str) -> (&str, &str) {
    let length: usize = path.split_inclusive('/').take_while(|part| !is_pattern(part)).map(str::len).sum();
    path.split_at(length)
}

/// Rewrites a fault rule's path to be relative to the mount's root, if it resolves to a location in the mount. This
/// applies to absolute paths and, if `is_from_command_line` is set, to paths that start with `.` or `..`. Any other
/// path is already relative to the mount's root.
pub(super) fn locate(rule: &mut Rule, mountpoint: &Path, is_from_command_line: bool) -> Result<(), Failure> {
    let (literal, pattern) = split(&rule.path);
    let is_absolute = literal.starts_with('/');
    if literal.is_empty() || !(is_absolute || is_from_command_line) {
        return Ok(());
    }

    let is_explicit = is_absolute || matches!(literal.split('/').next(), Some("." | ".."));
    match find(Path::new(literal))? {
        Some(Found { mountpoint: found, inside }) if found == mountpoint => {
            let inside = globset::escape(&inside.to_string_lossy());
            let slash = if literal.ends_with('/') && !inside.is_empty() { "/" } else { "" };
            let located = Some(format!("{inside}{slash}{pattern}")).filter(|path| !path.is_empty());
            let located = located.unwrap_or_else(|| "**".to_owned());
            if is_explicit {
                rule.path = located;
            } else if located != rule.path {
                let Rule { name, path, .. } = rule;
                warn(format!(
                    "rule `{name}`: `{path}` starts at the mount's root; for the working directory, write `./{path}`"
                ));
            }
        }
        Some(Found { mountpoint: other, .. }) if is_absolute => {
            let Rule { name, path, .. } = rule;
            return Err(Failure::Usage(format!(
                "rule `{name}`: `{path}` is in another mount, {}",
                other.display()
            )));
        }
        _ => warn_if_outside(rule, &[mountpoint]),
    }
    Ok(())
}

/// Warn of an absolute path that seems to name a file outside of all `roots`.
pub(super) fn warn_if_outside(Rule { name, path, .. }: &Rule, roots: &[&Path]) {
    let literal = Path::new(split(path).0);
    let top: PathBuf = literal.components().take(2).collect();
    let is_outside = literal.is_absolute() && !roots.iter().any(|root| literal.starts_with(root));
    if is_outside && top.parent().is_some() && top.exists() {
        warn(format!(
            "rule `{name}`: `{path}` is not in the mount, so it is taken to start at the mount's root"
        ));
    }
}
