//! Stores the filesystem calls of the workload's fault-free run, and detects where other runs diverge from them.

use std::collections::{HashMap, HashSet};

use super::cause::Rewrites;
use super::point::Observed;
use crate::fault::Operation;

/// A file name of this many hexadecimal digits is taken for a hash.
const HASH_DIGITS_MIN: usize = 16;

/// A call as `(operation, file, second file, offset, length)`. Files are numbered in order of first use, because
/// temporary names differ between runs.
type Shape = (Operation, usize, Option<usize>, u64, u64);

#[derive(Debug)]
pub(super) struct Recording {
    pub(super) calls: Vec<Observed>,
    /// The length of the workload's output.
    pub(super) output_bytes: u64,
    pub(super) rewrites: Rewrites,
    shapes: Vec<Shape>,
    paths: HashSet<String>,
}

impl Recording {
    pub(super) fn new(calls: Vec<Observed>, output_bytes: u64) -> Self {
        let paths = calls.iter().flat_map(|call| call.traced.other_path.iter().chain([&call.traced.path]));
        Self {
            shapes: shapes(&calls).collect(),
            paths: paths.cloned().collect(),
            rewrites: Rewrites::new(&calls),
            output_bytes,
            calls,
        }
    }

    /// Returns the index of the first entry in `calls` that differs from the recorded fault-free run.
    pub(super) fn first_difference(&self, calls: &[Observed]) -> Option<usize> {
        shapes(calls).enumerate().position(|(index, shape)| self.shapes.get(index) != Some(&shape))
    }

    /// Describes how the call at `index` differs between the recorded fault-free run and `calls`.
    pub(super) fn describe_difference(&self, index: usize, calls: &[Observed]) -> String {
        let [recorded, other] = [&self.calls, calls]
            .map(|calls| calls.get(index).map_or_else(|| "missing".to_owned(), |call| call.traced.call()));
        format!("call {} was `{recorded}` in one run and `{other}` in another", index + 1)
    }

    /// Masks the numbers, hashes and random names in a path, so that failures with the same cause can be grouped.
    pub(super) fn pattern(&self, path: &str) -> String {
        let is_hexadecimal = |name: &str| name.bytes().all(|byte| byte.is_ascii_hexdigit());
        // A content-addressed store, such as Git's, also names its directories after a part of the hash.
        if path.rsplit('/').next().is_some_and(|name| name.len() >= HASH_DIGITS_MIN && is_hexadecimal(name)) {
            let names: Vec<_> =
                path.split('/').map(|name| if is_hexadecimal(name) { "#" } else { name }).collect();
            return names.join("/");
        }
        let path = match path.rsplit_once('/') {
            _ if self.paths.contains(path) => path.to_owned(),
            Some((directory, _)) => format!("{directory}/*"),
            None => "*".to_owned(),
        };
        let parts = path.split(|character: char| character.is_ascii_digit()).filter(|part| !part.is_empty());
        parts.collect::<Vec<_>>().join("#")
    }
}

fn shapes(calls: &[Observed]) -> impl Iterator<Item = Shape> {
    let mut files = HashMap::new();
    calls.iter().map(move |Observed { traced, .. }| {
        let mut file = |path: &String| {
            let next = files.len();
            *files.entry(path.clone()).or_insert(next)
        };
        (
            traced.operation,
            file(&traced.path),
            traced.other_path.as_ref().map(file),
            traced.offset,
            traced.length,
        )
    })
}
