//! Subscriptions by regular expression, in RE2's syntax.

use regex::bytes::{Regex, RegexBuilder};

/// The size limit of a compiled regular expression. It is small because every member can have its own.
const COMPILED_BYTES_MAX: usize = 256 << 10;

/// The maximum length of a regex. It is stored in a record key, so Kafka's string length limit applies.
const LENGTH_MAX: usize = i16::MAX as usize;

/// Compiles an expression to match whole topic names. `None` if it is invalid or too large.
pub(super) fn compile(pattern: &str) -> Option<Regex> {
    if pattern.len() > LENGTH_MAX {
        return None;
    }
    let pattern = expand_quotes(pattern);
    // Try ASCII mode first: it matches RE2's meaning of `\w` and compiles much smaller. Fall back to Unicode mode,
    // which `\p{..}` needs.
    [false, true].into_iter().find_map(|unicode| {
        let build = |pattern: &str| {
            RegexBuilder::new(pattern).unicode(unicode).size_limit(COMPILED_BYTES_MAX).build().ok()
        };
        // Validate the pattern on its own before anchoring it with `^(?:...)$`, because the added parentheses would
        // make an invalid pattern such as `a)(b` compile.
        build(&pattern).and_then(|_| build(&format!("^(?:{pattern})$")))
    })
}

/// Rewrites each `\Q..\E` section as an escaped literal. Java's `Pattern.quote` produces this syntax, but the `regex`
/// crate does not support it.
fn expand_quotes(pattern: &str) -> String {
    let mut expanded = String::with_capacity(pattern.len());
    let mut rest = pattern;
    while let Some((before, escaped)) = rest.split_once('\\') {
        expanded.push_str(before);
        let mut characters = escaped.chars();
        let next = characters.next();
        rest = characters.as_str();
        if next == Some('Q') {
            let (quoted, after) = rest.split_once(r"\E").unwrap_or((rest, ""));
            expanded.push_str(&regex::escape(quoted));
            rest = after;
        } else {
            expanded.push('\\');
            expanded.extend(next);
        }
    }
    expanded + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(pattern: &str, name: &str) -> Option<bool> {
        compile(pattern).map(|regex| regex.is_match(name.as_bytes()))
    }

    #[test]
    fn whole_names_are_matched_in_the_syntax_of_re2() {
        assert_eq!(matches("a|b", "ab"), Some(false));
        assert_eq!(matches(r"\w{1,249}", "orders"), Some(true));
        assert_eq!(matches(r"\pL+", "orders"), Some(true));
        assert_eq!(matches(r"\Qa.b\E-\d", "a.b-1"), Some(true));
        assert_eq!(matches(r"\Qa.b\E-\d", "axb-1"), Some(false));
        assert_eq!(matches(r"a\\Q", r"a\Q"), Some(true));
    }

    #[test]
    fn invalid_and_oversized_expressions_are_refused() {
        for pattern in
            ["a)(b", "[", r"a\", "((a{1000}){1000}){1000}", &"a".repeat(40_000), &"(".repeat(30_000)]
        {
            assert!(compile(pattern).is_none(), "{pattern:.20}");
        }
    }
}
