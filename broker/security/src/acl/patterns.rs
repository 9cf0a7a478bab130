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

/// ACL rules indexed by resource pattern. A match costs one hash lookup for each distinct prefix length.
#[derive(Debug, Default)]
pub(super) struct Patterns {
    literal: HashMap<Box<str>, Vec<Rule>>,
    by_prefix_length: BTreeMap<usize, HashMap<Box<str>, Vec<Rule>>>,
}

impl Patterns {
    pub(super) fn insert(&mut self, pattern: PatternType, name: &str, rule: Rule) {
        self.names(pattern, name).entry(name.into()).or_default().push(rule);
    }

    /// Removes one rule. The resource's other rules stay in force.
    pub(super) fn remove(&mut self, pattern: PatternType, name: &str, id: Uuid) {
        let names = self.names(pattern, name);
        if let Some(rules) = names.get_mut(name) {
            rules.retain(|rule| rule.id != id);
            if rules.is_empty() {
                names.remove(name);
            }
        }
        if names.is_empty() && pattern == PatternType::Prefixed {
            self.by_prefix_length.remove(&name.len());
        }
    }

    fn names(&mut self, pattern: PatternType, name: &str) -> &mut HashMap<Box<str>, Vec<Rule>> {
        match pattern {
            PatternType::Literal => &mut self.literal,
            PatternType::Prefixed => self.by_prefix_length.entry(name.len()).or_default(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.literal.is_empty() && self.by_prefix_length.is_empty()
    }

    /// The rules that apply to the resource `name`.
    pub(super) fn matching(&self, name: &str) -> impl Iterator<Item = &Rule> {
        self.literal.get(name).into_iter().flatten().chain(self.covering(name))
    }

    /// The rules that apply to every name that begins with `prefix`.
    pub(super) fn covering(&self, prefix: &str) -> impl Iterator<Item = &Rule> {
        let lengths = self.by_prefix_length.range(..=prefix.len());
        let prefixed = lengths.filter_map(|(length, names)| names.get(prefix.get(..*length)?));
        self.literal.get(WILDCARD).into_iter().chain(prefixed).flatten()
    }

    /// Every pattern with its rules.
    pub(super) fn iter(&self) -> impl Iterator<Item = (PatternType, &str, &[Rule])> {
        let literal = self.literal.iter().map(|entry| (PatternType::Literal, entry));
        let prefixed = self.by_prefix_length.values().flatten().map(|entry| (PatternType::Prefixed, entry));
        literal.chain(prefixed).map(|(pattern, (name, rules))| (pattern, &**name, rules.as_slice()))
    }
}
