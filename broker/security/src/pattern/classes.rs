//! Java's predefined character classes, and the formatting of a class for the Rust regex engine.

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

use super::PatternError;

pub(super) type Set = ClassUnicode;

/// Each POSIX character class, with its ASCII definition and its Unicode definition (Java's flag `U`).
const POSIX: &[(&str, &str, &str)] = &[
    ("ASCII", "[[:ascii:]]", "[[:ascii:]]"),
    ("Alnum", "[[:alnum:]]", r"[\p{Alphabetic}\d]"),
    ("Alpha", "[[:alpha:]]", r"\p{Alphabetic}"),
    ("Blank", "[[:blank:]]", r"[\p{Zs}\t]"),
    ("Cntrl", "[[:cntrl:]]", r"\p{Cc}"),
    ("Digit", "[[:digit:]]", r"\d"),
    ("Graph", "[[:graph:]]", r"[^\s\p{Cc}\p{Cn}]"),
    ("Lower", "[[:lower:]]", r"\p{Lowercase}"),
    ("Print", "[[:print:]]", r"[\p{Zs}[^\s\p{Cc}\p{Cn}]]"),
    ("Punct", "[[:punct:]]", r"\p{P}"),
    ("Space", "[[:space:]]", r"\s"),
    ("Upper", "[[:upper:]]", r"\p{Uppercase}"),
    ("XDigit", "[[:xdigit:]]", r"[\d\p{Hex_Digit}]"),
];
/// The properties that are named after the methods of `java.lang.Character`.
const METHODS: &[(&str, &str)] = &[
    ("javaAlphabetic", r"\p{Alphabetic}"),
    ("javaDigit", r"\d"),
    ("javaLetter", r"\p{L}"),
    ("javaLetterOrDigit", r"[\p{L}\d]"),
    ("javaLowerCase", r"\p{Lowercase}"),
    ("javaSpaceChar", r"\p{Z}"),
    ("javaUpperCase", r"\p{Uppercase}"),
    ("javaWhitespace", r"[\p{Z}\t-\r\x1c-\x1f--[\xa0\u2007\u202f]]"),
];

pub(super) fn range(first: char, last: char) -> Set {
    Set::new([ClassUnicodeRange::new(first, last)])
}

/// Parses a character class written in the syntax of the `regex` crate.
pub(super) fn parse(text: &str) -> Result<Set, PatternError> {
    match regex_syntax::parse(text).map(|parsed| parsed.into_kind()) {
        Ok(HirKind::Class(Class::Unicode(set))) => Ok(set),
        _ => Err(PatternError::Unsupported(text.to_owned())),
    }
}

/// The characters matched by `\d`, `\h`, `\s`, `\v` or `\w`. An uppercase letter, as in `\D`, negates the class.
pub(super) fn predefined(letter: char, is_unicode: bool) -> Result<Set, PatternError> {
    let mut set = parse(match (letter.to_ascii_lowercase(), is_unicode) {
        ('d', false) => "[[:digit:]]",
        ('d', true) => r"\d",
        ('s', false) => "[[:space:]]",
        ('s', true) => r"\s",
        ('w', false) => "[[:word:]]",
        ('w', true) => r"\w",
        ('h', _) => r"[\t\p{Zs}\u180e]",
        _ => r"[\n-\r\x85\u2028\u2029]",
    })?;
    if letter.is_ascii_uppercase() {
        set.negate();
    }
    Ok(set)
}

/// The characters matched by Java's `\p{name}`.
pub(super) fn property(name: &str, is_unicode: bool) -> Result<Set, PatternError> {
    let unprefixed = name.strip_prefix("Is");
    let name = unprefixed.unwrap_or(name);
    if let Some((_, ascii, unicode)) = POSIX.iter().find(|(known, ..)| *known == name) {
        return parse(if is_unicode || unprefixed.is_some() { unicode } else { ascii });
    }
    match METHODS.iter().find(|(known, _)| *known == name) {
        Some((_, set)) => parse(set),
        None => parse(&format!(r"\p{{{name}}}")),
    }
}

/// Makes the set case-insensitive by adding the other case of each letter. Unless `is_unicode` is set, only ASCII
/// letters are folded, so that the long s (`ſ`) does not match `s`.
pub(super) fn add_cases(set: &mut Set, is_unicode: bool) {
    let mut letters = set.clone();
    let cased = range('\0', if is_unicode { char::MAX } else { '\x7f' });
    letters.intersect(&cased);
    letters.case_fold_simple();
    // Treat `I`, `i` and the Turkish dotted and dotless I as equal, because Java's case-insensitive matching does.
    let forms_of_i = Set::new(['I', 'i', '\u{130}', '\u{131}'].map(|it| ClassUnicodeRange::new(it, it)));
    let mut present = forms_of_i.clone();
    present.intersect(&letters);
    if present != Set::empty() {
        letters.union(&forms_of_i);
    }
    letters.intersect(&cased);
    set.union(&letters);
}

/// Formats a set as a regex character class. A hyphen is placed first, where it cannot be read as a range operator.
/// Escaping it would not work, because `fancy-regex` drops the backslash.
pub(super) fn text(set: &Set) -> String {
    let mut others = set.clone();
    others.difference(&range('-', '-'));
    let mut members = String::from(if others == *set { "" } else { "-" });
    for range in others.iter() {
        members.push_str(&literal(range.start()));
        if range.end() != range.start() {
            members.push('-');
            members.push_str(&literal(range.end()));
        }
    }
    if members.is_empty() { r"[^\s\S]".to_owned() } else { format!("[{members}]") }
}

fn literal(letter: char) -> String {
    if r"\[]^".contains(letter) { format!("\\{letter}") } else { letter.to_string() }
}
