//! `ssl.principal.mapping.rules`: from a distinguished name to a user name.

use super::error::{Fault, TlsError};
use crate::pattern::{MatchError, Pattern};

/// The parsed rules. The first that matches applies.
#[derive(Clone, Debug)]
pub struct MappingRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Replace { pattern: Box<Pattern>, replacement: String, case: Option<char> },
}

impl MappingRules {
    /// Parses comma-separated rules: `DEFAULT` or `RULE:pattern/replacement/[LU]`.
    ///
    /// # Errors
    /// When a rule is malformed, or its pattern is not valid in Java.
    pub fn parse(text: &str) -> Result<Self, TlsError> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            rules.push(take_rule(&mut rest).map_err(|fault| fault.at("ssl.principal.mapping.rules"))?);
            rest = rest.trim_start_matches(|next: char| next == ',' || next.is_whitespace());
        }
        Ok(Self(rules))
    }

    /// The user name for a distinguished name, if a rule matches it.
    #[must_use]
    pub fn apply(&self, name: &str) -> Option<String> {
        self.0.iter().find_map(|rule| rule.apply(name).transpose())?.ok()
    }
}

fn take_rule<'a>(rest: &mut &'a str) -> Result<Rule, Fault> {
    let text = *rest;
    let malformed = || {
        Fault::new(
            format!("`{text}` does not begin with a rule"),
            "Write DEFAULT or RULE:pattern/replacement/[LU], with commas",
        )
    };
    let end =
        |after: &'a str| Some(after.trim_start()).filter(|after| after.is_empty() || after.starts_with(','));
    if let Some(after) = text.strip_prefix("DEFAULT") {
        *rest = end(after).ok_or_else(malformed)?;
        return Ok(Rule::Default);
    }

    let (pattern, after) = text.strip_prefix("RULE:").and_then(until_slash).ok_or_else(malformed)?;
    let (replacement, after) = until_slash(after).ok_or_else(malformed)?;
    let case = after.chars().next().filter(|flag| ['L', 'U'].contains(flag));
    *rest = end(after.strip_prefix(['L', 'U']).unwrap_or(after)).ok_or_else(malformed)?;

    let pattern = Pattern::new(pattern).map_err(|error| {
        Fault::new(
            format!("the pattern `{pattern}` cannot be used: {error}"),
            "Write it in the syntax of java.util.regex",
        )
    })?;
    let replacement = escape_missing_groups(replacement, pattern.group_count());
    Ok(Rule::Replace { pattern: pattern.into(), replacement, case })
}

/// Escapes a `$N` reference to a nonexistent capture group, making it literal text. Like Kafka, this escapes only
/// one such reference, and only if the pattern has groups. Further ones make the rule fail when it is applied.
fn escape_missing_groups(replacement: &str, group_count: usize) -> String {
    let is_missing = |(position, _): &(usize, &str)| {
        let digit = replacement.get(position + 1..).and_then(|rest| rest.chars().next()?.to_digit(10));
        group_count > 0 && digit.is_some_and(|group| group as usize > group_count)
    };
    let mut escaped = replacement.to_owned();
    if let Some((position, _)) = replacement.match_indices('$').find(is_missing) {
        escaped.insert(position, '\\');
    }
    escaped
}

/// Splits at the first slash that is not escaped.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|character| {
        let is_end = character == '/' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_end
    })
}

impl Rule {
    fn apply(&self, name: &str) -> Result<Option<String>, MatchError> {
        let Self::Replace { pattern, replacement, case } = self else { return Ok(Some(name.to_owned())) };
        if !pattern.matches(name)? {
            return Ok(None);
        }
        let mapped = pattern.replace(name, replacement, usize::MAX)?;
        Ok(Some(match case {
            Some('L') => mapped.to_lowercase(),
            Some('U') => mapped.to_uppercase(),
            _ => mapped,
        }))
    }
}
