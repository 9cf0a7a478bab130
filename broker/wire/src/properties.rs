//! Java's properties format, used by `server.properties` and `meta.properties`.

use std::collections::BTreeMap;

/// One key and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The 1-based line number at which the entry starts.
    pub line: usize,
    /// The key, without escapes.
    pub key: String,
    /// The value, without escapes or trailing white space.
    pub value: String,
    /// Whether the entry has a `\u` without four hexadecimal digits. Java rejects such an escape; this parser
    /// reads it as a literal `u`.
    pub has_bad_escape: bool,
}

/// Parses lines of `key=value`, `key: value` or `key value`. `#` and `!` begin comments, and `\` at the end
/// of a line joins it with the next. The last value of a repeated key wins.
#[must_use]
pub fn parse(content: &[u8]) -> BTreeMap<String, String> {
    entries(content).into_iter().map(|entry| (entry.key, entry.value)).collect()
}

/// As [`parse`], but returns every entry in the order of the file.
#[must_use]
pub fn entries(content: &[u8]) -> Vec<Entry> {
    let text = decode(content).replace("\r\n", "\n");
    let mut entries = Vec::new();
    // Strip byte order marks from every line, because concatenated files can have them in the middle.
    let lines = text.split(['\n', '\r']).map(|line| line.trim_start_matches('\u{feff}').trim_start());
    let mut lines = lines.zip(1..);
    while let Some((mut part, line)) = lines.next() {
        if part.is_empty() || part.starts_with(['#', '!']) {
            continue;
        }
        let mut joined = part.to_owned();
        while part.chars().rev().take_while(|letter| *letter == '\\').count() % 2 == 1 {
            joined.pop();
            part = lines.next().map_or("", |(next, _)| next);
            joined.push_str(part);
        }
        let (key, value) = split(&joined);
        let mut has_bad_escape = false;
        let key = unescape(key, &mut has_bad_escape);
        let value = unescape(value, &mut has_bad_escape).trim_end().to_owned();
        entries.push(Entry { line, key, value, has_bad_escape });
    }
    entries
}

/// Decodes `content` as UTF-16 if it starts with a UTF-16 byte order mark, and otherwise as UTF-8. Invalid UTF-8 is
/// decoded as Latin-1, the encoding that Java uses for properties files.
fn decode(content: &[u8]) -> String {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = content.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    match content {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, content @ ..] | content => str::from_utf8(content)
            .map_or_else(|_| content.iter().copied().map(char::from).collect(), str::to_owned),
    }
}

/// Splits a line into key and value at the first unescaped separator.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|letter: char| {
        let ends = !escaped && (letter == '=' || letter == ':' || letter.is_whitespace());
        escaped = letter == '\\' && !escaped;
        ends
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start();
    (key, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start())
}

/// Resolves backslash escapes. `\u` escapes are UTF-16 units, so a character beyond U+FFFF takes two.
fn unescape(text: &str, has_bad_escape: &mut bool) -> String {
    let mut units = Vec::with_capacity(text.len());
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        let plain = match (letter, if letter == '\\' { letters.next() } else { None }) {
            (_, Some('t')) => '\t',
            (_, Some('n')) => '\n',
            (_, Some('r')) => '\r',
            (_, Some('f')) => '\u{c}',
            (_, Some('u')) => {
                if let Some((unit, rest)) = code_unit(letters.as_str()) {
                    units.push(unit);
                    letters = rest.chars();
                    continue;
                }
                *has_bad_escape = true;
                'u'
            }
            (letter, escaped) => escaped.unwrap_or(letter),
        };
        units.extend_from_slice(plain.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16_lossy(&units)
}

fn code_unit(text: &str) -> Option<(u16, &str)> {
    let (digits, rest) = text.split_at_checked(4).filter(|(digits, _)| !digits.starts_with('+'))?;
    Some((u16::from_str_radix(digits, 16).ok()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn javas_format_is_read() {
        let text = "# comment\n! too\n\nnode.id=1\nlog.dirs = /a, \\\n   /b\nlisteners=PLAINTEXT://:9092\n\
                    broker.rack: r\\u00e4ck\nempty=\npath=C:\\\\data  \nplain value";
        let expected = [
            ("broker.rack", "räck"),
            ("empty", ""),
            ("listeners", "PLAINTEXT://:9092"),
            ("log.dirs", "/a, /b"),
            ("node.id", "1"),
            ("path", "C:\\data"),
            ("plain", "value"),
        ];
        let read = parse(text.as_bytes());
        assert_eq!(
            read.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect::<Vec<_>>(),
            expected
        );
    }

    #[test]
    fn escapes_are_javas_and_entries_know_their_lines() {
        let read = entries(b"# c\\\na=\\ud83d\\ude00\\fx\\\n  #y\n\nb=C:\\users\nc=\\\\\\\n\nd=1\\");
        let read: Vec<_> = read.iter().map(|it| (it.line, &*it.key, &*it.value, it.has_bad_escape)).collect();
        assert_eq!(
            read,
            [
                (2, "a", "\u{1f600}\u{c}x#y", false),
                (5, "b", "C:users", true),
                (6, "c", "\\", false),
                (8, "d", "1", false)
            ]
        );
    }

    #[test]
    fn encoding_and_line_endings_hide_no_key() {
        let text = "first=1\n# Zürich\nrack=Z\\\n  ürich\n";
        let marked = format!("\u{feff}{text}");
        let expected = BTreeMap::from([("first".into(), "1".into()), ("rack".into(), "Zürich".into())]);
        for content in [
            text.replace('\n', "\r\n").into_bytes(),
            text.replace('\n', "\r").into_bytes(),
            text.chars().map(|letter| letter as u8).collect(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            marked.into_bytes(),
        ] {
            assert_eq!(parse(&content), expected, "{content:?}");
        }
    }
}
