//! The message definitions of `conformance/messages.txt`.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use serde_json::{Map, Value};

/// The zero UUID in Kafka's text form.
pub(crate) const ZERO_UUID: &str = "AAAAAAAAAAAAAAAAAAAAAA";

static MESSAGES: LazyLock<Vec<Field>> = LazyLock::new(|| {
    let lines = include_str!("../../conformance/messages.txt").lines();
    parse_fields(&mut lines.filter(|line| !line.starts_with('#')).peekable(), 0)
});

static APIS: LazyLock<Vec<Api>> = LazyLock::new(|| MESSAGES.iter().filter_map(Api::new).collect());

/// The type of a field, or of its elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Bool,
    /// A signed integer with the given width in bytes. A `float64` field is also treated as an integer, holding the
    /// float's raw bits.
    Int(usize),
    Uint16,
    Uuid,
    String,
    Bytes,
    Records,
    Struct,
}

/// The schema of a protocol field or of a whole message.
#[derive(Debug)]
pub(crate) struct Field {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) is_array: bool,
    pub(crate) versions: RangeInclusive<i16>,
    pub(crate) fields: Vec<Field>,
    attributes: BTreeMap<&'static str, &'static str>,
}

impl Field {
    pub(crate) fn is_nullable(&self, version: i16) -> bool {
        self.attributes.get("nullable").is_some_and(|range| versions(range).contains(&version))
    }

    pub(crate) fn is_flexible(&self, version: i16) -> bool {
        self.attributes.get("flexible").is_some_and(|range| versions(range).contains(&version))
    }

    pub(crate) fn tag(&self) -> Option<u64> {
        self.attributes.get("tag")?.parse().ok()
    }

    pub(crate) fn child(&self, name: &str) -> Option<&Self> {
        self.fields.iter().find(|field| field.name == name)
    }

    pub(crate) fn children(&self, version: i16) -> impl Iterator<Item = &Self> {
        self.fields.iter().filter(move |field| field.versions.contains(&version))
    }

    /// The value of the field when a case or a message leaves it out.
    pub(crate) fn default(&self) -> Value {
        let stated = self.attributes.get("default").copied().unwrap_or_default();
        match self.kind {
            _ if stated == "null" => Value::Null,
            _ if self.is_array => Value::Array(Vec::new()),
            Kind::Bool => (stated == "true").into(),
            Kind::Int(_) | Kind::Uint16 => match stated.strip_prefix("0x") {
                Some(hex) => i64::from_str_radix(hex, 16).unwrap_or_default().into(),
                None => stated.parse::<i64>().unwrap_or_default().into(),
            },
            Kind::Uuid => ZERO_UUID.into(),
            Kind::String | Kind::Bytes => stated.into(),
            Kind::Records => Value::Array(Vec::new()),
            Kind::Struct => Map::new().into(),
        }
    }
}

/// The request and response schemas of one Kafka API.
#[derive(Debug)]
pub(crate) struct Api {
    pub(crate) name: &'static str,
    pub(crate) key: i16,
    pub(crate) request: &'static Field,
    pub(crate) response: &'static Field,
}

impl Api {
    fn new(request: &'static Field) -> Option<Self> {
        let name = request.name.strip_suffix("Request")?;
        let key = request.attributes.get("key")?.parse().ok()?;
        Some(Self { name, key, request, response: message(&format!("{name}Response"))? })
    }

    /// The listeners on which Kafka serves the API: `broker`, `controller` or both.
    #[cfg(test)]
    pub(crate) fn listeners(&self) -> impl Iterator<Item = &'static str> {
        self.request.attributes.get("listeners").copied().unwrap_or_default().split(',')
    }
}

#[cfg(test)]
pub(crate) fn apis() -> &'static [Api] {
    &APIS
}

pub(crate) fn api(name: &str) -> Option<&'static Api> {
    APIS.iter().find(|api| api.name == name)
}

pub(super) fn message(name: &str) -> Option<&'static Field> {
    MESSAGES.iter().find(|message| message.name == name)
}

/// Parses a version range: `3`, `3-5` or `3+`. Anything else, such as `none`, gives an empty range.
fn versions(text: &str) -> RangeInclusive<i16> {
    let (first, last) = match text.strip_suffix('+') {
        Some(first) => (first, "32767"),
        None => text.split_once('-').unwrap_or((text, text)),
    };
    first.parse().unwrap_or(0)..=last.parse().unwrap_or(-1)
}

fn parse_fields(lines: &mut Peekable<impl Iterator<Item = &'static str>>, depth: usize) -> Vec<Field> {
    let mut fields = Vec::new();
    while let Some(line) = lines.next_if(|line| line.len() - line.trim_start().len() == depth) {
        let mut words = line.split_whitespace();
        let [name, kind, range] = [(); 3].map(|()| words.next().unwrap_or_default());
        fields.push(Field {
            name,
            kind: parse_kind(kind.trim_start_matches("[]")),
            is_array: kind.starts_with("[]"),
            versions: versions(range),
            attributes: words.filter_map(|word| word.split_once('=')).collect(),
            fields: parse_fields(lines, depth + 1),
        });
    }
    fields
}

fn parse_kind(name: &str) -> Kind {
    match name {
        "bool" => Kind::Bool,
        "int8" => Kind::Int(1),
        "int16" => Kind::Int(2),
        "int32" => Kind::Int(4),
        "int64" | "float64" => Kind::Int(8),
        "uint16" => Kind::Uint16,
        "uuid" => Kind::Uuid,
        "string" => Kind::String,
        "bytes" => Kind::Bytes,
        "records" => Kind::Records,
        _ => Kind::Struct,
    }
}
