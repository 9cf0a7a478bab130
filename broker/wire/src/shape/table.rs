//! The layout of every Kafka message, read from `messages.txt`.
//!
//! Each line has the API key, the message's name, its flexible versions, and its fields in braces. A field is written
//! as its type, optionally preceded by its versions (`3+:`, `0-12:`) and its tag (`#0:`). The types are a number (a
//! fixed size in bytes), `s` (string), `b` (bytes), `{ fields }` (struct), `?{ fields }` (nullable struct) and `[T`
//! (array of `T`).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::str::Split;
use std::sync::LazyLock;

const TEXT: &str = include_str!("messages.txt");

/// The message layouts, keyed by `(api_key, is_request)`.
static MESSAGES: LazyLock<BTreeMap<(i16, bool), Message>> =
    LazyLock::new(|| lines().filter_map(message).collect());

#[derive(Debug)]
pub(super) struct Message {
    flexible: Option<RangeInclusive<i16>>,
    pub(super) body: Type,
}

impl Message {
    pub(super) fn is_flexible(&self, version: i16) -> bool {
        self.flexible.as_ref().is_some_and(|versions| versions.contains(&version))
    }
}

#[derive(Debug)]
pub(super) enum Type {
    Fixed(usize),
    String,
    Bytes,
    Array(Box<Type>),
    Nullable(Box<Type>),
    Struct(Vec<Field>),
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) versions: RangeInclusive<i16>,
    pub(super) tag: Option<u32>,
    pub(super) kind: Type,
}

/// Looks up the layout of a request or response. Returns `None` for an API that Kafka does not define.
pub(super) fn find(api_key: i16, is_request: bool) -> Option<&'static Message> {
    MESSAGES.get(&(api_key, is_request))
}

fn lines() -> impl Iterator<Item = &'static str> {
    TEXT.lines().filter(|line| !line.starts_with('#'))
}

fn message(line: &str) -> Option<((i16, bool), Message)> {
    let mut words = line.split(' ');
    let key = (words.next()?.parse().ok()?, words.next()?.ends_with("Request"));
    let flexible = versions(words.next()?);
    Some((key, Message { flexible, body: kind(words.next()?, &mut words)? }))
}

fn versions(text: &str) -> Option<RangeInclusive<i16>> {
    if let Some(first) = text.strip_suffix('+') {
        return Some(first.parse().ok()?..=i16::MAX);
    }
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?)
}

fn kind(word: &str, rest: &mut Split<'_, char>) -> Option<Type> {
    Some(match word.split_at_checked(1)? {
        ("s", "") => Type::String,
        ("b", "") => Type::Bytes,
        ("[", element) => Type::Array(kind(element, rest)?.into()),
        ("?", present) => Type::Nullable(kind(present, rest)?.into()),
        ("{", "") => Type::Struct(fields(rest)?),
        _ => Type::Fixed(word.parse().ok()?),
    })
}

fn fields(words: &mut Split<'_, char>) -> Option<Vec<Field>> {
    let mut fields = Vec::new();
    loop {
        let mut parts = match words.next()? {
            "}" => return Some(fields),
            word => word.rsplit(':'),
        };
        let mut field = Field { versions: 0..=i16::MAX, tag: None, kind: kind(parts.next()?, words)? };
        for part in parts {
            match part.strip_prefix('#') {
                Some(tag) => field.tag = Some(tag.parse().ok()?),
                None => field.versions = versions(part)?,
            }
        }
        fields.push(field);
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::ApiKey;

    use super::*;

    #[test]
    fn every_line_is_read_and_every_api_has_both_messages() {
        assert_eq!(MESSAGES.len(), lines().count());
        for key in ApiKey::iter() {
            assert!(find(key as i16, true).and(find(key as i16, false)).is_some(), "{key:?}");
        }
    }
}
