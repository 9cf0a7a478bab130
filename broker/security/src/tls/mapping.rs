//! `ssl.principal.mapping.rules`: from a distinguished name to a user name.

use regex::{Captures, Regex};

use super::error::{Fault, TlsError};

/// The parsed rules. The first that matches applies.
#[derive(Clone, Debug)]
pub struct MappingRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Replace { whole: Regex, pattern: Regex, replacement: String, case: Option<char> },
}

impl MappingRules {
    /// Parses comma-separated rules: `DEFAULT` or `RULE:pattern/replacement/[LU]`.
    ///
    /// # Errors
    /// When a rule is malformed, or its pattern uses look-around or back-references.
    pub fn parse(text: &str) -> Result<Self, TlsError> {
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() {
            rules.push(take_rule(&mut rest).map_err(|fault| fault.at("ssl.principal.mapping.rules"))?);
            rest = rest.trim_start_matches(|next: char| next == ',' || next.is_whitespace());
        }
        Ok(Self(rules))
    }

    /// The user name for a distinguished name, if a rule matches it.
    #[must_use]
    pub fn apply(&self, name: &str) -> Option<String> {
        self.0.iter().find_map(|rule| rule.apply(name))
    }
}

fn take_rule(rest: &mut &str) -> Result<Rule, Fault> {
    let text = *rest;
    let malformed = || {
        Fault::new(
            format!("`{text}` does not begin with a rule"),
            "Write DEFAULT or RULE:pattern/replacement/[LU], with commas",
        )
    };
    if let Some(after) = text.strip_prefix("DEFAULT") {
        *rest = after;
        return Ok(Rule::Default);
    }
    let (pattern, after) = text.strip_prefix("RULE:").and_then(until_slash).ok_or_else(malformed)?;
    let (replacement, after) = until_slash(after).ok_or_else(malformed)?;
    let (flags, after) = after.split_once(',').unwrap_or((after, ""));
    *rest = after;
    let compile = |expression: &str| {
        Regex::new(expression).map_err(|error| {
            Fault::new(
                format!("the pattern `{pattern}` is not supported: {error}"),
                "Write it without look-around and back-references",
            )
        })
    };
    Ok(Rule::Replace {
        pattern: compile(pattern)?,
        whole: compile(&format!("^(?:{pattern})$"))?,
        replacement: replacement.to_owned(),
        case: flags.chars().next(),
    })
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
    fn apply(&self, name: &str) -> Option<String> {
        let Self::Replace { whole, pattern, replacement, case } = self else { return Some(name.to_owned()) };
        if !whole.is_match(name) {
            return None;
        }
        let mapped = replace_all(pattern, name, replacement);
        Some(match case {
            Some('L') => mapped.to_lowercase(),
            Some('U') => mapped.to_uppercase(),
            _ => mapped,
        })
    }
}

/// Java's `replaceAll`, which unlike the `regex` crate's also takes an empty match directly after another.
fn replace_all(pattern: &Regex, name: &str, replacement: &str) -> String {
    let (mut result, mut copied, mut from) = (String::new(), 0, 0);
    while let Some(found) = (from <= name.len()).then(|| pattern.captures_at(name, from)).flatten() {
        let Some(range) = found.get(0).map(|whole| whole.range()) else { break };
        result.push_str(name.get(copied..range.start).unwrap_or_default());
        expand(&found, replacement, &mut result);
        let next = name.get(range.end..).and_then(|rest| rest.chars().next());
        copied = range.end;
        from = range.end + if range.is_empty() { next.map_or(1, char::len_utf8) } else { 0 };
    }
    result + name.get(copied..).unwrap_or_default()
}

/// Expands `$1`, `${name}` and backslashes as Java does. A reference to a missing group stays as it is.
fn expand(found: &Captures<'_>, replacement: &str, result: &mut String) {
    let mut characters = replacement.chars().peekable();
    let group_after = |group: usize, digit: &char| {
        Some(group * 10 + digit.to_digit(10)? as usize).filter(|group| *group < found.len())
    };
    while let Some(character) = characters.next() {
        if character == '\\' {
            result.extend(characters.next());
        } else if character == '$' && characters.next_if_eq(&'{').is_some() {
            let name: String = characters.by_ref().take_while(|next| *next != '}').collect();
            result.extend(found.name(&name).map(|group| group.as_str()));
        } else if character == '$' && characters.peek().and_then(|digit| group_after(0, digit)).is_some() {
            let mut group = 0;
            while let Some(longer) = characters.peek().and_then(|digit| group_after(group, digit)) {
                group = longer;
                characters.next();
            }
            result.extend(found.get(group).map(|group| group.as_str()));
        } else {
            result.push(character);
        }
    }
}
