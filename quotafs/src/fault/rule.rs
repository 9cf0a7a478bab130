//! A fault rule, as users write it.

use std::path::PathBuf;

use globset::{Glob, GlobBuilder};
use regex::Regex;
use serde::{Deserialize, Serialize};

use super::{Effect, Only, Operation, impossible, operation, path};

/// Whether an effect comes before the operation or after it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum When {
    /// The effect comes first, so an injected error prevents the operation.
    #[default]
    Before,
    /// The operation takes effect, even if the caller then gets an injected error.
    After,
}

/// A fault rule: the calls to match, and the effect to inject.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// The name, used in events and for removal.
    pub name: String,
    /// The operations to match. Empty means all that support the effect.
    #[serde(default, deserialize_with = "operation::list")]
    pub operations: Vec<Operation>,
    /// A path or glob, absolute or relative to the mount: `*` stays within a directory, `**` does not. A
    /// directory includes everything in it.
    #[serde(default = "everywhere")]
    pub path: String,
    /// The effect.
    pub effect: Effect,
    /// Whether the effect is injected before or after the operation runs.
    #[serde(default)]
    pub when: When,
    /// Additional conditions that a call must meet for the rule to fire.
    #[serde(default)]
    pub only: Only,
}

fn everywhere() -> String {
    "**".to_owned()
}

/// An invalid rule.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// The glob is malformed.
    #[error("rule `{name}`: `{path}` is no path glob: {reason}")]
    Glob {
        /// The rule.
        name: String,
        /// The rejected glob.
        path: String,
        /// The problem.
        reason: String,
    },
    /// One of the rule's operations does not support its effect.
    #[error("rule `{name}`: {operation} cannot have this effect; it is for {allowed}")]
    Effect {
        /// The rule.
        name: String,
        /// The rejected operation.
        operation: Operation,
        /// The operations that support the effect.
        allowed: String,
    },
    /// A value is invalid, or keeps the rule from ever firing.
    #[error("rule `{name}`: {allowed}")]
    Number {
        /// The rule.
        name: String,
        /// The allowed values.
        allowed: &'static str,
    },
    /// The regular expression is malformed.
    #[error("rule `{name}`: `path_regex` is no regular expression: {reason}")]
    Regex {
        /// The rule.
        name: String,
        /// The problem.
        reason: String,
    },
    /// The effect requires durability tracking, which is off.
    #[error("rule `{0}`: durability tracking is off: mount with --power-loss, or build with `.power_loss()`")]
    NoRecord(String),
    /// Two rules have the same name.
    #[error("rule `{0}`: there is another of this name in the file")]
    Twice(String),
}

impl Rule {
    /// Creates a rule that injects `effect` into every operation that supports it.
    pub fn new(name: impl Into<String>, effect: Effect) -> Self {
        Self {
            name: name.into(),
            operations: Vec::new(),
            path: everywhere(),
            effect,
            when: When::default(),
            only: Only::default(),
        }
    }

    /// Restricts the rule to these operations.
    #[must_use]
    pub fn on(mut self, operations: impl IntoIterator<Item = Operation>) -> Self {
        self.operations.extend(operations);
        self
    }

    /// Restricts the rule to paths in the mount that match this glob.
    #[must_use]
    pub fn at(mut self, path: impl Into<String>) -> Self {
        self.path = path.into();
        self
    }

    /// Injects the effect after the operation has run.
    #[must_use]
    pub fn after(mut self) -> Self {
        self.when = When::After;
        self
    }

    /// Restricts the rule to calls that meet these conditions.
    #[must_use]
    pub fn only(mut self, only: Only) -> Self {
        self.only = only;
        self
    }

    /// Validates a rule from a fault file or the control socket. A rule that can never fire is rejected, unless it
    /// was turned off on purpose with `probability = 0`.
    pub(crate) fn check_to_load(&self) -> Result<(), RuleError> {
        if self.is_turned_off() { self.check() } else { self.check_can_fire() }
    }

    pub(crate) fn is_turned_off(&self) -> bool {
        self.only.probability == Some(0.0)
    }

    /// Checks that the rule is valid and that some call can meet all of its conditions. Fault files and the
    /// control socket reject a rule that can never fire, unless its probability is 0.
    /// [`Faults::add`](super::Faults::add) only warns.
    pub fn check_can_fire(&self) -> Result<(), RuleError> {
        self.check()?;
        impossible::reason(self)
            .map_or(Ok(()), |allowed| Err(RuleError::Number { name: self.name.clone(), allowed }))
    }

    pub(super) fn check(&self) -> Result<(), RuleError> {
        if let Some(allowed) = self.effect.validation_error().or(self.only.validation_error()) {
            return Err(RuleError::Number { name: self.name.clone(), allowed });
        }
        self.regex()?;
        // Every operation in the rule must support the rule's effect. The exception is a rule that covers a whole
        // named group, such as `data`: it is enough that one member of the group supports the effect.
        let is_usable = |group: &[Operation]| {
            group.iter().all(|member| self.operations.contains(member))
                && group.iter().any(|member| self.effect.suits(*member))
        };
        let is_wrong =
            |operation: &&Operation| !self.effect.suits(**operation) && !operation.groups().any(is_usable);
        if let Some(operation) = self.operations.iter().find(is_wrong) {
            let allowed = Operation::ALL.iter().filter(|operation| self.effect.suits(**operation));
            let allowed: Vec<_> = allowed.map(ToString::to_string).collect();
            let name = self.name.clone();
            let operation = *operation;
            let allowed = allowed.join(", ");
            return Err(RuleError::Effect { name, operation, allowed });
        }
        self.globs(&[]).map(drop)
    }

    /// Compiles the rule's path into globs. `roots` are the mount's absolute paths.
    pub(super) fn globs(&self, roots: &[PathBuf]) -> Result<Vec<Glob>, RuleError> {
        let invalid = |reason| RuleError::Glob { name: self.name.clone(), path: self.path.clone(), reason };
        let globs = path::globs(&self.path, roots);
        if globs.is_empty() {
            return Err(invalid("it leads out of the mount".to_owned()));
        }
        let build = |glob: &String| GlobBuilder::new(glob).literal_separator(true).build();
        globs.iter().map(|glob| build(glob).map_err(|error| invalid(error.kind().to_string()))).collect()
    }

    /// The regular expression that the path must match, besides the glob.
    pub(super) fn regex(&self) -> Result<Option<Regex>, RuleError> {
        self.only
            .path_regex
            .as_deref()
            .map(Regex::new)
            .transpose()
            .map_err(|error| RuleError::Regex { name: self.name.clone(), reason: error.to_string() })
    }

    pub(super) fn matches_operation(&self, operation: Operation) -> bool {
        self.effect.suits(operation) && (self.operations.is_empty() || operation.is_one_of(&self.operations))
    }
}
