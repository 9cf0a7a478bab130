//! An index from resource names to the rules that apply to them.

use std::collections::{BTreeMap, HashMap};

use uuid::Uuid;

use super::host::HostPattern;
use super::{Operation, PatternType, Permission};

/// The literal name that matches every resource of a type.
pub(super) const WILDCARD: &str = "*";

/// An ACL without its resource and principal.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rule {
    pub(super) id: Uuid,
    pub(super) host: HostPattern,
    pub(super) operation: Operation,
    pub(super) permission: Permission,
}

/// Values indexed by resource pattern. A match costs one hash lookup for each distinct prefix length.
#[derive(Debug, Default)]
pub(super) struct Patterns<T = Vec<Rule>> {
    literal: HashMap<Box<str>, T>,
    by_prefix_length: BTreeMap<usize, HashMap<Box<str>, T>>,
}

impl Patterns {
    pub(super) fn insert(&mut self, pattern: PatternType, name: &str, rule: Rule) {
        // Most patterns have one rule, and a first push would allocate for four.
        self.names(pattern, name).entry(name.into()).or_insert_with(|| Vec::with_capacity(1)).push(rule);
    }

    /// Removes the rules with this id, and returns their number. The resource's other rules stay in force.
    pub(super) fn remove(&mut self, pattern: PatternType, name: &str, id: Uuid) -> usize {
        let mut removed = 0;
        self.update(pattern, name, |rules| {
            removed = rules.extract_if(.., |rule| rule.id == id).count();
            !rules.is_empty()
        });
        removed
    }
}

impl Patterns<usize> {
    pub(super) fn increment(&mut self, pattern: PatternType, name: &str) {
        *self.names(pattern, name).entry(name.into()).or_default() += 1;
    }

    pub(super) fn subtract(&mut self, pattern: PatternType, name: &str, removed: usize) {
        self.update(pattern, name, |count| {
            assert!(removed <= *count, "every rule is counted");
            *count -= removed;
            *count > 0
        });
    }
}

impl<T> Patterns<T> {
    /// Passes a pattern's value, if it has one, to `keep`. Removes the pattern if that returns false.
    fn update(&mut self, pattern: PatternType, name: &str, keep: impl FnOnce(&mut T) -> bool) {
        let names = self.names(pattern, name);
        if names.get_mut(name).is_some_and(|value| !keep(value)) {
            names.remove(name);
        }
        if names.is_empty() && pattern == PatternType::Prefixed {
            self.by_prefix_length.remove(&name.len());
        }
    }

    fn names(&mut self, pattern: PatternType, name: &str) -> &mut HashMap<Box<str>, T> {
        match pattern {
            PatternType::Literal => &mut self.literal,
            PatternType::Prefixed => self.by_prefix_length.entry(name.len()).or_default(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.literal.is_empty() && self.by_prefix_length.is_empty()
    }

    /// The values of the patterns that match the resource `name`.
    pub(super) fn matching(&self, name: &str) -> impl Iterator<Item = &T> {
        self.literal.get(name).into_iter().chain(self.covering(name))
    }

    /// The values of the patterns that match every name that begins with `prefix`.
    pub(super) fn covering(&self, prefix: &str) -> impl Iterator<Item = &T> {
        let lengths = self.by_prefix_length.range(..=prefix.len());
        let prefixed = lengths.filter_map(|(length, names)| names.get(prefix.get(..*length)?));
        self.literal.get(WILDCARD).into_iter().chain(prefixed)
    }

    /// Every pattern with its value.
    pub(super) fn iter(&self) -> impl Iterator<Item = (PatternType, &str, &T)> {
        let literal = self.literal.iter().map(|entry| (PatternType::Literal, entry));
        let prefixed = self.by_prefix_length.values().flatten().map(|entry| (PatternType::Prefixed, entry));
        literal.chain(prefixed).map(|(pattern, (name, value))| (pattern, &**name, value))
    }
}
