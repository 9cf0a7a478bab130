//! `sasl.kerberos.principal.to.local.rules`: from a Kerberos principal to a user name.

use regex::{Captures, Regex};

use crate::pattern::{MatchError, Pattern};

const RULE: &str = r"^RULE:\[(\d+):([^\]]*)\](?:\(([^)]*)\))?(?:s/([^/]*)/([^/]*)/(g)?)?/?([LU])?$";

/// Rules in the form of Kerberos' `auth_to_local`. The first that matches gives the name.
#[derive(Debug)]
pub struct NameRules {
    default_realm: Option<String>,
    rules: Vec<Rule>,
}

#[derive(Debug)]
enum Rule {
    /// The `DEFAULT` rule: maps a principal in the default realm to its first component.
    Default,
    Custom(Box<CustomRule>),
}

#[derive(Debug)]
struct CustomRule {
    components: usize,
    /// The rule's format string, in which `$0` is the realm and `$1` and `$2` are the principal's components.
    format: String,
    filter: Option<Pattern>,
    /// The pattern, its replacement, and the number of replacements.
    substitution: Option<(Pattern, String, usize)>,
    change_case: fn(&str) -> String,
}

impl NameRules {
    /// Parses the rules. An empty list is treated as the single rule `DEFAULT`.
    ///
    /// # Errors
    /// Names the rule that is not valid.
    pub fn parse(rules: &[&str], default_realm: Option<String>) -> Result<Self, String> {
        let syntax = Regex::new(RULE).map_err(|error| error.to_string())?;
        let parse = |text: &&str| match syntax.captures(text) {
            _ if *text == "DEFAULT" => Ok(Rule::Default),
            Some(parts) => {
                CustomRule::parse(&parts).map(Rule::Custom).map_err(|reason| format!("{text}: {reason}"))
            }
            None => Err(format!("{text} is neither DEFAULT nor RULE:[n:format](regex)s/from/to/")),
        };
        let rules = if rules.is_empty() { &["DEFAULT"] } else { rules };
        Ok(Self { default_realm, rules: rules.iter().map(parse).collect::<Result<_, _>>()? })
    }

    /// Maps `name[/host]@REALM` to a user name. Returns `None` if no rule matches or the result contains `/` or
    /// `@`.
    #[must_use]
    pub fn short_name(&self, principal: &str) -> Option<String> {
        // Reject a principal with a backslash, because an escaped `@` or `/` would be parsed as a separator.
        let (name, realm) = principal.split_once('@').filter(|_| !principal.contains('\\'))?;
        let parts: Vec<&str> = std::iter::once(realm).chain(name.split('/')).collect();
        if parts.len() > 3 || realm.contains(['/', '@']) {
            return None;
        }
        let name = self.rules.iter().find_map(|rule| match rule {
            Rule::Default if self.default_realm.as_deref() == Some(realm) => {
                parts.get(1).map(|name| Ok((*name).to_owned()))
            }
            Rule::Default => None,
            Rule::Custom(rule) => rule.apply(&parts).transpose(),
        });
        name?.ok().filter(|name| !name.is_empty() && !name.contains(['/', '@']))
    }
}

impl CustomRule {
    fn parse(parts: &Captures<'_>) -> Result<Box<Self>, String> {
        let part = |index| parts.get(index).map(|part| part.as_str());
        let regex = |pattern: &str| Pattern::new(pattern).map_err(|error| error.to_string());
        let components =
            part(1).and_then(|count| count.parse::<u8>().ok()).ok_or("too many components")?.into();
        let format = part(2).unwrap_or_default().to_owned();
        expand(&format, &vec![""; components + 1])
            .ok_or("the format refers to a component that is not there")?;
        let limit = if part(6).is_some() { usize::MAX } else { 1 };
        let substitution = part(4).map(regex).transpose()?;
        Ok(Box::new(Self {
            components,
            format,
            filter: part(3).map(regex).transpose()?,
            substitution: substitution.map(|from| (from, part(5).unwrap_or_default().to_owned(), limit)),
            change_case: match part(7) {
                Some("L") => str::to_lowercase,
                Some(_) => str::to_uppercase,
                None => str::to_owned,
            },
        }))
    }

    fn apply(&self, parts: &[&str]) -> Result<Option<String>, MatchError> {
        let name = expand(&self.format, parts).filter(|_| parts.len() == self.components + 1);
        let Some(name) = name else { return Ok(None) };
        if !self.filter.as_ref().map_or(Ok(true), |filter| filter.matches(&name))? {
            return Ok(None);
        }
        Ok(Some(match &self.substitution {
            Some((from, to, limit)) => (self.change_case)(&from.replace(&name, to, *limit)?),
            None => (self.change_case)(&name),
        }))
    }
}

fn expand(format: &str, parts: &[&str]) -> Option<String> {
    let mut pieces = format.split('$');
    let mut text = pieces.next()?.to_owned();
    for piece in pieces {
        let rest = piece.trim_start_matches(|letter: char| letter.is_ascii_digit());
        text.push_str(parts.get(piece.strip_suffix(rest)?.parse::<usize>().ok()?)?);
        text.push_str(rest);
    }
    Some(text)
}
