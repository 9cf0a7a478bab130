//! The part of a record that identifies it.

use std::fmt;

use serde_json::Value;

use super::Record;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Selector {
    Key,
    Value,
    Header(String),
    /// Takes the ID from a field of the record's JSON value. The field is given as a dot-separated path of names and
    /// array indexes, or as a JSON pointer.
    Json(String),
}

impl Selector {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let Some((kind, name)) = text.split_once(':') else {
            return [Self::Key, Self::Value].into_iter().find(|selector| selector.to_string() == text);
        };
        match (kind, name.trim()) {
            (_, "") => None,
            ("header", name) => Some(Self::Header(name.into())),
            ("json", path) if path.split('.').any(str::is_empty) => None,
            ("json", path) => Some(Self::Json(path.strip_prefix("$.").unwrap_or(path).into())),
            _ => None,
        }
    }

    /// Extracts a record's ID, or returns the reason why it has none. IDs are compared as text, so the JSON number
    /// `7`, the JSON string `"7"` and the record key `7` are the same ID.
    pub(crate) fn id(&self, record: &Record) -> Result<Vec<u8>, String> {
        let value = || record.value.as_deref().ok_or("it has no value");
        match self {
            Self::Key => Ok(record.key.clone().ok_or("it has no key")?),
            Self::Value => Ok(value()?.into()),
            Self::Header(name) => {
                let last = record.headers.iter().rfind(|(found, _)| found == name);
                last.and_then(|(_, value)| value.clone()).ok_or_else(|| format!("it has no header {name}"))
            }
            Self::Json(path) => {
                let document = serde_json::from_slice(value()?)
                    .map_err(|error| format!("its value is not JSON ({error})"))?;
                match field(&document, path) {
                    None | Some(Value::Null) => Err(format!("its value has no field {path}")),
                    Some(Value::String(text)) => Ok(text.as_str().into()),
                    Some(other) => Ok(other.to_string().into()),
                }
            }
        }
    }
}

fn field<'a>(document: &'a Value, path: &str) -> Option<&'a Value> {
    if path.starts_with('/') {
        return document.pointer(path);
    }
    path.split('.').try_fold(document, |parent, name| match parent {
        Value::Array(items) => items.get(name.parse::<usize>().ok()?),
        _ => parent.get(name),
    })
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key => f.write_str("key"),
            Self::Value => f.write_str("value"),
            Self::Header(name) => write!(f, "header:{name}"),
            Self::Json(path) => write!(f, "json:{path}"),
        }
    }
}
