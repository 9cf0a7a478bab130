//! The set of installed fault rules, with lookup by path.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use globset::{GlobSet, GlobSetBuilder};
use quick_cache::sync::Cache;

use super::active::Active;
use super::{Call, Corruption, Effect, Operation, Rule, RuleError};

/// The capacity of the path cache.
const PATHS_MAX: usize = 100_000;

/// An immutable set of rules, rebuilt on every change.
#[derive(Debug, Default)]
pub(super) struct Rules {
    pub(super) all: Vec<Arc<Active>>,
    globs: GlobSet,
    /// For each glob, the index of its rule.
    owners: Vec<usize>,
    /// The absolute paths at which the mount's files are reached.
    pub(super) roots: Vec<PathBuf>,
    at: PathCache,
    /// The operations that any rule matches.
    operations: Vec<Operation>,
    /// The rules that can make the mount read-only.
    pub(super) read_only: Vec<Arc<Active>>,
    /// Whether any rule matches reads or writes but not `copy_file_range`.
    pub(super) splits_copies: bool,
    /// Whether any rule injects stale data.
    pub(super) needs_stale_data: bool,
}

/// Caches the rules that match each path, because matching a thousand globs can take longer than serving the
/// filesystem call itself.
#[derive(Debug)]
struct PathCache(Cache<OsString, Arc<[usize]>>);

impl Default for PathCache {
    fn default() -> Self {
        Self(Cache::new(PATHS_MAX))
    }
}

impl Rules {
    pub(super) fn new(all: Vec<Arc<Active>>, roots: Vec<PathBuf>) -> Result<Self, RuleError> {
        let mut globs = GlobSetBuilder::new();
        let mut owners = Vec::new();
        for (index, active) in all.iter().enumerate() {
            for glob in active.rule.globs(&roots)? {
                globs.add(glob);
                owners.push(index);
            }
        }
        let globs = globs.build().map_err(|error| RuleError::Glob {
            name: all.last().map(|active| active.rule.name.clone()).unwrap_or_default(),
            path: error.glob().unwrap_or_default().to_owned(),
            reason: error.kind().to_string(),
        })?;

        let any = |predicate: fn(&Rule) -> bool| all.iter().any(|active| predicate(&active.rule));
        Ok(Self {
            globs,
            owners,
            roots,
            operations: Operation::ALL
                .iter()
                .copied()
                .filter(|operation| all.iter().any(|active| active.rule.matches_operation(*operation)))
                .collect(),
            at: PathCache::default(),
            read_only: all.iter().filter(|active| active.rule.effect == Effect::ReadOnly).cloned().collect(),
            splits_copies: any(|rule| {
                (rule.matches_operation(Operation::Read) || rule.matches_operation(Operation::Write))
                    && !rule.matches_operation(Operation::CopyFileRange)
            }),
            needs_stale_data: any(|rule| rule.effect == Effect::Corrupt(Corruption::Stale)),
            all,
        })
    }

    /// Whether any rule could affect this call or the caching of its reply, regardless of the path.
    pub(super) fn may_affect(&self, call: &Call) -> bool {
        call.operation.returns_inode()
            || call.operation.is_one_of(&self.operations)
            || (call.changes && !self.read_only.is_empty())
    }

    /// The rules that match any of these paths, in rule order.
    pub(super) fn at(&self, paths: &[PathBuf]) -> impl Iterator<Item = &Arc<Active>> {
        let mut indices: Vec<usize> = Vec::new();
        for path in paths {
            indices.extend_from_slice(&self.indices_at(path));
        }
        if paths.len() > 1 {
            indices.sort_unstable();
            indices.dedup();
        }
        indices.into_iter().filter_map(|index| self.all.get(index))
    }

    fn indices_at(&self, path: &Path) -> Arc<[usize]> {
        let PathCache(known) = &self.at;
        if let Some(found) = known.get(path.as_os_str()) {
            return found;
        }
        let mut found: Vec<_> =
            self.globs.matches(path).into_iter().filter_map(|glob| self.owners.get(glob).copied()).collect();
        found.dedup();
        let found: Arc<[usize]> = found.into();
        known.insert(path.as_os_str().to_owned(), found.clone());
        found
    }
}
