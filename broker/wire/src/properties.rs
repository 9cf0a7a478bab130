//! Java's properties format, used by `server.properties` and `meta.properties`.

use std::collections::BTreeMap;

/// Parses lines of `key=value`, `key: value` or `key value`. `#` and `!` begin comments, and `\` at the end
/// of a line joins it with the next. The last value of a repeated key wins.
#[must_use]
pub fn parse(content: &[u8]) -> BTreeMap<String, String> {
    let text = decode(content).replace("\r\n", "\n");
    let mut properties = BTreeMap::new();
    // Concatenated files have byte order marks in the middle.
    let mut lines = text.split(['\n', '\r']).map(|line| line.trim_start_matches('\u{feff}').trim_start());
    while let Some(line) = lines.next() {
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let mut line = line.to_owned();
        while line.chars().rev().take_while(|letter| *letter == '\\').count() % 2 == 1 {
            line.pop();
            line.push_str(lines.next().unwrap_or_default());
        }
        let (key, value) = split(&line);
        properties.insert(unescape(key), unescape(value).trim_end().to_owned());
    }
    properties
}

/// Decodes UTF-16 with a byte order mark, else UTF-8, else Latin-1, which is Java's encoding.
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

/// A key ends at the first separator that no `\` precedes.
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

fn unescape(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match (letter, if letter == '\\' { letters.next() } else { None }) {
            ('\\', Some('t')) => plain.push('\t'),
            ('\\', Some('n')) => plain.push('\n'),
            ('\\', Some('r')) => plain.push('\r'),
            ('\\', Some('u')) => {
                let code: String = letters.by_ref().take(4).collect();
                plain.extend(u32::from_str_radix(&code, 16).ok().and_then(char::from_u32));
            }
            ('\\', Some(other)) => plain.push(other),
            (letter, _) => plain.push(letter),
        }
    }
    plain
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
