//! The allowlists of differences from Kafka: intended differences and known bugs.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context as _;

/// An allowlist of differences from Kafka, parsed from a Markdown list. Each item gives a reason, followed by
/// sub-items of the form ``  - `pattern` ``.
#[derive(Debug, Default)]
pub(super) struct List {
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    origin: String,
    pattern: String,
    is_used: AtomicBool,
}

impl List {
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))?;
        Ok(Self::parse(&path.file_name().unwrap_or_default().to_string_lossy(), &text))
    }

    pub(super) fn parse(file: &str, text: &str) -> Self {
        let entry = |(number, line): (usize, &str)| {
            let pattern = line.strip_prefix("  - `")?.strip_suffix('`')?.to_owned();
            Some(Entry { origin: format!("{file}:{number}"), pattern, is_used: AtomicBool::new(false) })
        };
        Self { entries: (1..).zip(text.lines()).filter_map(entry).collect() }
    }

    /// Whether any pattern matches `signature`, a difference formatted as
    /// `sequence: step => path: Kafka's value -> Plimsoll's value`. A pattern `A ; B ; C` matches if `C` matches
    /// the signature, and `A` and `B` match `earlier` steps in that order.
    pub(super) fn covers(&self, signature: &str, earlier: &[impl ToString]) -> bool {
        let matching = self.entries.iter().filter(|entry| {
            let mut parts = entry.pattern.split(" ; ").collect::<Vec<_>>();
            let mut steps = earlier.iter();
            parts.pop().is_some_and(|last| matches(last, signature))
                && parts.iter().all(|part| steps.any(|step| matches(part, &step.to_string())))
        });
        matching.inspect(|entry| entry.is_used.store(true, Ordering::Relaxed)).count() > 0
    }

    /// The file and line of each pattern that has matched nothing.
    pub(super) fn unused(&self) -> impl Iterator<Item = &str> {
        self.entries
            .iter()
            .filter(|entry| !entry.is_used.load(Ordering::Relaxed))
            .map(|entry| entry.origin.as_str())
    }
}

/// Whether `pattern` matches all of `text`. `*` matches any text, and `(a|b)` either alternative. Globs and
/// regular expressions are avoided because field paths would need too much escaping.
fn matches(pattern: &str, text: &str) -> bool {
    if let Some((before, (group, after))) =
        pattern.split_once('(').and_then(|(a, b)| Some((a, b.split_once(')')?)))
    {
        return group.split('|').any(|choice| matches(&format!("{before}{choice}{after}"), text));
    }
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = text.strip_prefix(first).and_then(|text| text.strip_suffix(last));
    inner
        .and_then(|inner| middle.split('*').try_fold(inner, |text, piece| Some(text.split_once(piece)?.1)))
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_that_matched_nothing_is_reported() {
        let list = List::parse("list.md", "- A reason.\n  - `a/*: (X|Y) * => T[*].E: 1 -> 2`\n  - `b/*`\n");
        assert!(list.covers("a/one: X v1 => T[t].E: 1 -> 2", &[""]));
        assert!(!list.covers("a/one: X v1 => T[t].E: 1 -> 23", &[""]));
        assert_eq!(list.unused().collect::<Vec<_>>(), ["list.md:3"]);
    }

    #[test]
    fn earlier_steps_must_match_in_order() {
        let list = List::parse("list.md", "  - `A* ; B* ; *: C => *`\n");
        assert!(list.covers("case: C => x", &["A v1", "D", "B v2"]));
        assert!(!list.covers("case: C => x", &["B v2", "A v1"]));
        assert!(!list.covers("case: D => x", &["A v1", "B v2"]));
    }
}
