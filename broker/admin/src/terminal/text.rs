//! Formats sizes, durations and untrusted text for display.

use std::borrow::Cow;
use std::fmt::{Display, Write as _};
use std::time::Duration;

/// A size such as `1.5 GiB`.
#[must_use]
pub fn bytes(bytes: u64) -> String {
    let mut size = bytes as f64;
    for unit in ["B", "KiB", "MiB", "GiB"] {
        if size < 1024.0 {
            return if unit == "B" { format!("{size} B") } else { format!("{size:.1} {unit}") };
        }
        size /= 1024.0;
    }
    format!("{size:.1} TiB")
}

/// A duration in its two largest units, such as `2h 5m`. Parts of a second are left out.
#[must_use]
pub fn duration(duration: Duration) -> String {
    let exact = humantime::format_duration(Duration::from_secs(duration.as_secs())).to_string();
    exact.split(' ').take(2).collect::<Vec<_>>().join(" ")
}

/// Formats a count followed by `noun`, pluralized with an `s` if needed, such as `1 record` or `2 records`.
#[must_use]
pub fn count(number: impl Display, noun: &str) -> String {
    let number = number.to_string();
    format!("{number} {noun}{}", if number == "1" { "" } else { "s" })
}

/// Items separated by commas, or `-` for none.
pub fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() { "-".to_owned() } else { items.join(",") }
}

/// The value, or `-` if it is absent.
pub fn or_dash(value: Option<impl Display>) -> String {
    list(value)
}

/// Whether the character is unsafe to print on a terminal: a control character, a Unicode line separator, or a
/// character that changes the text direction.
fn is_unprintable(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes the control characters of text that a client chose, such as a group's name.
#[must_use]
pub fn printable(text: &str) -> Cow<'_, str> {
    if !text.contains(is_unprintable) {
        return text.into();
    }

    let mut escaped = String::new();
    for letter in text.chars() {
        if is_unprintable(letter) {
            escaped.extend(letter.escape_default());
        } else {
            escaped.push(letter);
        }
    }
    escaped.into()
}

/// Quotes a word for use in a shell command. A word with control characters is escaped with the `$'…'` syntax, so
/// that it is safe to print.
#[must_use]
pub fn quote(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "+,-./:=@_".contains(letter);
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        return word.to_owned();
    }
    if !word.contains(is_unprintable) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }

    let mut quoted = String::from("$'");
    for byte in word.bytes() {
        if is_plain(char::from(byte)) {
            quoted.push(char::from(byte));
        } else {
            // Writing to a String cannot fail.
            let _ = write!(quoted, "\\{byte:03o}");
        }
    }
    quoted + "'"
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: [&str; 7] = ["a b", "it's", "$(id) `id`", "a\nb\x1b[2J1", "größe\u{202e}", "", "~*"];

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(printable("größe's \"x\""), "größe's \"x\"");
        assert_eq!(printable("a\nb\x1b[2J\u{202e}"), r"a\nb\u{1b}[2J\u{202e}");
    }

    #[test]
    fn a_shell_reads_a_quoted_word_back() {
        assert_eq!(quote("retention.ms=1,2"), "retention.ms=1,2");
        for word in HOSTILE {
            let quoted = quote(word);
            assert_eq!(printable(&quoted), quoted);
            let script = format!("printf %s {quoted}");
            let output = std::process::Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(output.stdout, word.as_bytes());
        }
    }
}
