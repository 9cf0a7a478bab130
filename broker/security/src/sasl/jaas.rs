//! The JAAS syntax of `sasl.jaas.config` and of JAAS files. Errors give positions and never quote the text,
//! which holds passwords.

use std::collections::BTreeMap;

use super::Secret;

const LINE_ENDS: [char; 2] = ['\n', '\r'];

/// One JAAS login module entry: `class flag name=value ...;`.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) class: String,
    pub(super) options: BTreeMap<String, Secret>,
}

#[derive(Debug, thiserror::Error)]
#[error("JAAS syntax error at character {position}: {expected} is expected")]
pub(super) struct SyntaxError {
    position: usize,
    expected: &'static str,
}

/// Parses the value of `sasl.jaas.config`.
pub(super) fn parse_entries(text: &str) -> Result<Vec<Entry>, SyntaxError> {
    let mut parser = Parser { text, rest: text };
    let mut entries = Vec::new();
    while !parser.is_at_end() {
        entries.push(parser.entry()?);
    }
    Ok(entries)
}

/// Parses a file of `name { entries };` sections.
pub(super) fn parse_file(text: &str) -> Result<BTreeMap<String, Vec<Entry>>, SyntaxError> {
    let mut parser = Parser { text, rest: text };
    let mut sections = BTreeMap::new();
    while !parser.is_at_end() {
        let name = parser.word("a section name")?;
        if sections.contains_key(&name) {
            return Err(parser.error("a different name for each section"));
        }
        parser.expect('{', "`{`")?;
        let mut entries = Vec::new();
        while !parser.take('}') {
            entries.push(parser.entry()?);
        }
        parser.expect(';', "`;`")?;
        sections.insert(name, entries);
    }
    Ok(sections)
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl Parser<'_> {
    fn entry(&mut self) -> Result<Entry, SyntaxError> {
        const FLAG: &str = "required, requisite, sufficient or optional";
        let class = self.word("a login module")?;
        let flag = self.word(FLAG)?.to_lowercase();
        if !["required", "requisite", "sufficient", "optional"].contains(&flag.as_str()) {
            return Err(self.error(FLAG));
        }
        let mut options = BTreeMap::new();
        while !self.take(';') {
            let name = self.word("an option or the final `;`")?;
            self.expect('=', "`=`")?;
            options.insert(name, Secret::new(self.word("a value")?));
        }
        Ok(Entry { class, options })
    }

    /// Skips white space and comments.
    fn skip(&mut self) {
        loop {
            self.rest = self.rest.trim_start_matches(|letter| letter <= ' ');
            let after = match self.rest.split_at_checked(2) {
                Some(("//", comment)) => comment.split_once(LINE_ENDS),
                Some(("/*", comment)) => comment.split_once("*/"),
                _ => return,
            };
            self.rest = after.map_or("", |(_, rest)| rest);
        }
    }

    fn is_at_end(&mut self) -> bool {
        self.skip();
        self.rest.is_empty()
    }

    fn take(&mut self, symbol: char) -> bool {
        self.skip();
        self.rest.strip_prefix(symbol).map(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, symbol: char, expected: &'static str) -> Result<(), SyntaxError> {
        if self.take(symbol) { Ok(()) } else { Err(self.error(expected)) }
    }

    fn word(&mut self, expected: &'static str) -> Result<String, SyntaxError> {
        if let Some(quote) = ['"', '\''].into_iter().find(|quote| self.take(*quote)) {
            return self.quoted(quote);
        }
        let end = self.rest.find(|letter: char| letter <= ' ' || "=;{}\"'".contains(letter));
        let (mut word, mut rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        // Java's JAAS parser treats any unquoted `/` as the start of a comment. Do the same for `//` and `/*`. Keep a
        // single `/` as part of the value only on the last line of the text or section, where Java would lose the
        // closing `;` and fail. Elsewhere, Java could silently truncate the value, so require quotes.
        if let Some(slash) = word.find('/') {
            let (before, comment) = self.rest.split_at(slash);
            let after_line = comment.split_once(LINE_ENDS).map_or("", |(_, rest)| rest);
            let mut next = Parser { text: self.text, rest: after_line };
            if comment.starts_with("/*") || comment.starts_with("//") {
                (word, rest) = (before, comment);
            } else if !next.is_at_end() && !next.take('}') {
                return Err(self.error("a quote around a value with `/`"));
            }
        }
        self.rest = rest;
        if word.is_empty() { Err(self.error(expected)) } else { Ok(word.to_owned()) }
    }

    fn quoted(&mut self, quote: char) -> Result<String, SyntaxError> {
        let mut text = String::new();
        loop {
            match self.next() {
                Some('\\') => text.extend(self.escaped()),
                Some(letter) if letter == quote => return Ok(text),
                Some(letter) => text.push(letter),
                None => return Err(self.error("a closing quote")),
            }
        }
    }

    /// The character after a backslash, as Java's `StreamTokenizer` reads it.
    fn escaped(&mut self) -> Option<char> {
        let digits_max = if self.rest.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
        let digits = self.rest.chars().take(digits_max).take_while(|letter| letter.is_digit(8)).count();
        if digits > 0 {
            let (code, rest) = self.rest.split_at(digits);
            self.rest = rest;
            return u8::from_str_radix(code, 8).ok().map(char::from);
        }
        Some(match self.next()? {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            other => other,
        })
    }

    fn next(&mut self) -> Option<char> {
        let mut letters = self.rest.chars();
        let letter = letters.next();
        self.rest = letters.as_str();
        letter
    }

    fn error(&self, expected: &'static str) -> SyntaxError {
        SyntaxError { position: self.text.chars().count() - self.rest.chars().count() + 1, expected }
    }
}
