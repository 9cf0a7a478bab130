//! Locates the test runner's cache directory and Cargo's target directory.

use std::path::{Path, PathBuf};

/// Returns the directory in which the test runner caches files between runs.
pub(crate) fn cache_dir() -> PathBuf {
    std::env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .or_else(|| std::env::home_dir().map(|home| home.join(".cache")))
        .unwrap_or_else(std::env::temp_dir)
        .join("plimsoll")
}

/// Cargo's target directory, if the running executable is still where cargo put it.
pub(crate) fn cargo_target_directory() -> Option<PathBuf> {
    let executable = std::env::current_exe().ok()?;
    let profile = executable.parent().filter(|directory| is_cargo_target(directory))?;
    profile.parent().map(Path::to_owned)
}

/// Whether `directory` is a Cargo output directory, recognized by Cargo's lock file.
pub(crate) fn is_cargo_target(directory: &Path) -> bool {
    directory.join(".cargo-lock").exists()
}
