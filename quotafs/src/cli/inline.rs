//! Parses `--effect` and `--only`: the content of a TOML inline table, in which words need no quotes.

use serde::de::DeserializeOwned;
use toml::{Table, Value};

use crate::fault::{Effect, Only, explain};

pub(super) fn effect(text: &str) -> Result<Effect, String> {
    let text = text.trim();
    let value = match text.contains('=') {
        true => Value::Table(table(text)?),
        false => Value::String(text.trim_matches('"').replace('-', "_")),
    };
    convert(value)
}

pub(super) fn only(text: &str) -> Result<Only, String> {
    convert(Value::Table(table(text)?))
}

fn convert<T: DeserializeOwned>(value: Value) -> Result<T, String> {
    value
        .try_into()
        .map_err(|error: toml::de::Error| explain(&error.to_string().trim_end().replace('\n', " ")))
}

fn table(text: &str) -> Result<Table, String> {
    let text = text.trim();
    let text = text.strip_prefix('{').and_then(|inner| inner.strip_suffix('}')).unwrap_or(text);

    let mut table = Table::new();
    for pair in split(text).into_iter().filter(|pair| !pair.is_empty()) {
        let (key, written) =
            pair.split_once('=').ok_or_else(|| format!("`{pair}` needs a value, as in nth=3"))?;
        let key = key.trim().trim_matches('"').replace('-', "_");
        // Expand a dotted TOML key, such as `attributes.mode = 0o400`, into a nested table.
        let (key, value) = match key.split_once('.') {
            Some((outer, inner)) => {
                (outer.to_owned(), Value::Table(self::table(&format!("{inner}={written}"))?))
            }
            None => (key, value(written.trim())?),
        };
        match (table.get_mut(&key), value) {
            (None, value) => drop(table.insert(key, value)),
            (Some(Value::Table(known)), Value::Table(more)) => known.extend(more),
            (Some(_), _) => return Err(format!("`{key}` is given twice")),
        }
    }
    Ok(table)
}

fn value(text: &str) -> Result<Value, String> {
    if let Ok(value) = text.parse() {
        return Ok(value);
    }
    if text.starts_with('{') && text.ends_with('}') {
        return table(text).map(Value::Table);
    }
    match text.strip_prefix('[').and_then(|items| items.strip_suffix(']')) {
        Some(items) => split(items).into_iter().map(value).collect::<Result<_, _>>().map(Value::Array),
        None if text.is_empty() => Err("a value is missing after `=`".to_owned()),
        None if text.starts_with(['"', '\'']) => {
            Err(format!("`{text}` has an unclosed quote or an invalid escape"))
        }
        None if text.contains('=') => Err(format!("`{text}` needs a comma between its parts, or quotes")),
        None => Ok(Value::String(text.to_owned())),
    }
}

/// Splits at the commas that are outside of quotes and brackets.
fn split(text: &str) -> Vec<&str> {
    let mut depth = 0_usize;
    let mut quote = None;
    let mut is_escaped = false;
    let is_separator = |character| {
        match (quote, character) {
            _ if std::mem::take(&mut is_escaped) => {}
            (Some('"'), '\\') => is_escaped = true,
            (Some(open), _) if open == character => quote = None,
            (None, '"' | '\'') => quote = Some(character),
            (None, '[' | '{') => depth += 1,
            (None, ']' | '}') => depth = depth.saturating_sub(1),
            (None, ',') => return depth == 0,
            _ => {}
        }
        false
    };
    text.split(is_separator).map(str::trim).collect()
}
