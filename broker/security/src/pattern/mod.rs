//! Java's regular expressions, for the rules that turn a name into a principal.
//!
//! Patterns are translated before they are compiled, because the same syntax can mean something different to a Rust
//! regex engine. In Java, `\w`, `\d` and `(?i)` apply only to ASCII, and `.` and `$` recognize more line terminators.

mod classes;
mod translate;

use fancy_regex::{Captures, Regex};

/// A Java regex that is invalid, or that cannot be translated for the Rust regex engine.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PatternError {
    #[error("{0} is expected")]
    Expected(&'static str),
    #[error("{0} is not supported")]
    Unsupported(String),
    #[error("{0}")]
    Engine(Box<fancy_regex::Error>),
}

/// The error for a match that took too long, or for input on which Java would throw an exception. The client's
/// authentication must fail, because falling through to a later principal mapping rule could give it the wrong
/// principal.
#[derive(Debug)]
pub(crate) struct MatchError;

#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    general: Compiled,
    /// A faster translation of the pattern, used for input without line terminators. Java's `$` also matches before a
    /// final line terminator, and emulating that needs look-around and therefore backtracking. In this version `$`
    /// simply matches the end of the input.
    one_line: Compiled,
    /// Whether the translated regex is equivalent to Java's only for ASCII input.
    needs_ascii: bool,
}

#[derive(Clone, Debug)]
struct Compiled {
    anywhere: Regex,
    whole: Regex,
}

impl Compiled {
    fn new(translated: &str) -> Result<Self, PatternError> {
        let compile = |text: &str| Regex::new(text).map_err(|error| PatternError::Engine(error.into()));
        Ok(Self { anywhere: compile(translated)?, whole: compile(&format!(r"\A(?:{translated})\z"))? })
    }
}

impl Pattern {
    pub(crate) fn new(java: &str) -> Result<Self, PatternError> {
        let translated = translate::translate(java)?;
        Ok(Self {
            general: Compiled::new(&translated.text)?,
            one_line: Compiled::new(&translated.for_one_line())?,
            needs_ascii: translated.needs_ascii,
        })
    }

    fn for_text(&self, text: &str) -> Result<&Compiled, MatchError> {
        if self.needs_ascii && !text.is_ascii() {
            return Err(MatchError);
        }
        Ok(if text.contains(translate::LINE_TERMINATORS) { &self.general } else { &self.one_line })
    }

    pub(crate) fn group_count(&self) -> usize {
        self.general.anywhere.captures_len().saturating_sub(1)
    }

    /// Whether the whole of `text` matches, like Java's `Matcher.matches`.
    pub(crate) fn matches(&self, text: &str) -> Result<bool, MatchError> {
        self.for_text(text)?.whole.is_match(text).map_err(|_| MatchError)
    }

    /// Replaces the first `limit` matches. As in Java's `replaceAll`, an empty match directly after another match
    /// is replaced too.
    pub(crate) fn replace(&self, text: &str, replacement: &str, limit: usize) -> Result<String, MatchError> {
        let anywhere = &self.for_text(text)?.anywhere;
        let mut result = String::new();
        let mut copied = 0;
        let mut from = 0;
        for _ in 0..limit {
            if from > text.len() {
                break;
            }
            let Some(found) = anywhere.captures_from_pos(text, from).map_err(|_| MatchError)? else {
                break;
            };
            let range = found.get(0).ok_or(MatchError)?.range();
            result.push_str(text.get(copied..range.start).ok_or(MatchError)?);
            self.expand(&found, replacement, &mut result).ok_or(MatchError)?;

            let next = text.get(range.end..).and_then(|rest| rest.chars().next());
            copied = range.end;
            from = range.end + if range.is_empty() { next.map_or(1, char::len_utf8) } else { 0 };
        }
        Ok(result + text.get(copied..).ok_or(MatchError)?)
    }

    /// Expands `$1`, `${name}` and backslashes. It fails at a reference to a group that the pattern does not have.
    fn expand(&self, found: &Captures<'_, str>, replacement: &str, result: &mut String) -> Option<()> {
        let group_after = |group: usize, digit: &char| {
            Some(group * 10 + digit.to_digit(10)? as usize).filter(|group| *group <= self.group_count())
        };
        let mut rest = replacement.chars().peekable();
        while let Some(letter) = rest.next() {
            if letter != '$' {
                result.push(if letter == '\\' { rest.next()? } else { letter });
                continue;
            }

            let group = if rest.next_if_eq(&'{').is_some() {
                let name: String = std::iter::from_fn(|| rest.next_if(char::is_ascii_alphanumeric)).collect();
                rest.next_if_eq(&'}')?;
                self.general.anywhere.capture_names().position(|known| known == Some(name.as_str()))?
            } else {
                let mut group = group_after(0, &rest.next()?)?;
                while let Some(longer) = rest.peek().and_then(|digit| group_after(group, digit)) {
                    group = longer;
                    rest.next();
                }
                group
            };
            result.extend(found.get(group).map(|group| group.as_str()));
        }
        Some(())
    }
}
