//! The notation for values in cases and recordings: `{Name=text Ids=[1 2] Rack=null Note="two words"}`.

use anyhow::{Context as _, bail, ensure};
use serde_json::{Map, Value};

/// Yields each character with its index and bracket depth, which is `None` within quotes. A bracket itself has the
/// outer depth.
pub(crate) fn depths(text: &str) -> impl Iterator<Item = (usize, char, Option<i32>)> {
    let mut depth = 0;
    let mut quoted = false;
    let mut escaped = false;
    text.char_indices().map(move |(at, character)| {
        if quoted || character == '"' {
            quoted ^= character == '"' && !escaped;
            escaped = character == '\\' && !escaped;
            return (at, character, None);
        }
        depth -= i32::from(matches!(character, ']' | '}' | ')'));
        let outside = depth;
        depth += i32::from(matches!(character, '[' | '{' | '('));
        (at, character, Some(outside))
    })
}

/// Splits at the separators that are outside brackets and quotes.
pub(crate) fn split(text: &str, separator: char) -> Vec<&str> {
    let ends = depths(text).filter(|(_, found, depth)| *found == separator && *depth == Some(0));
    let mut start = 0;
    let piece = |end: usize| text.get(std::mem::replace(&mut start, end + 1)..end);
    ends.map(|(at, ..)| at).chain([text.len()]).filter_map(piece).collect()
}

/// The words of `text`. Spaces within brackets and quotes do not end a word.
pub(crate) fn words(text: &str) -> Vec<&str> {
    split(text, ' ').into_iter().filter(|word| !word.is_empty()).collect()
}

pub(crate) fn parse(text: &str) -> anyhow::Result<Value> {
    let inner = |open, close| text.strip_prefix(open)?.strip_suffix(close);
    if let Some(inner) = inner('[', ']') {
        return words(inner).into_iter().map(parse).collect();
    }
    if let Some(inner) = inner('{', '}') {
        return parse_fields(&words(inner));
    }
    if text.starts_with('"') {
        return serde_json::from_str(text).with_context(|| format!("{text} is not a JSON string"));
    }
    ensure!(!text.is_empty(), "a value is missing; the empty string is \"\"");
    ensure!(!text.contains(SYNTAX), "`{text}` has an unbalanced bracket, or needs quotes");
    Ok(scalar(text).unwrap_or_else(|| text.into()))
}

/// Parses words of the form `Name=value` into a structure. A repeated name replaces the earlier value.
pub(crate) fn parse_fields(words: &[&str]) -> anyhow::Result<Value> {
    let mut fields = Map::new();
    for word in words {
        let Some((name, value)) = word.split_once('=') else { bail!("expected Name=value, found `{word}`") };
        fields.insert(name.into(), parse(value)?);
    }
    Ok(fields.into())
}

const SYNTAX: [char; 10] = ['[', ']', '{', '}', '(', ')', '"', '=', '|', ' '];

fn scalar(word: &str) -> Option<Value> {
    match word {
        "null" => Some(Value::Null),
        _ => word.parse::<bool>().map(Value::from).ok().or_else(|| word.parse::<i64>().map(Value::from).ok()),
    }
}

pub(crate) fn print(value: &Value) -> String {
    let is_bare = |text: &str| {
        !text.is_empty()
            && !text.contains(SYNTAX)
            && !text.contains(char::is_control)
            && scalar(text).is_none()
    };
    match value {
        Value::Array(elements) => format!("[{}]", elements.iter().map(print).collect::<Vec<_>>().join(" ")),
        Value::Object(fields) => format!("{{{}}}", print_fields(fields).join(" ")),
        Value::String(text) if is_bare(text) => text.clone(),
        other => other.to_string(),
    }
}

pub(crate) fn print_fields(fields: &Map<String, Value>) -> Vec<String> {
    fields.iter().map(|(name, value)| format!("{name}={}", print(value))).collect()
}

/// Formats a value: a string verbatim, and anything else in the test cases' notation.
pub(crate) fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| print(value), str::to_owned)
}

/// Returns the values at a dotted path such as `Topics.0.Name`. In the path, `*` selects every element of a list, and
/// `#` selects the list's length.
pub(crate) fn select(value: &Value, path: &str) -> Vec<Value> {
    if path.is_empty() {
        return vec![value.clone()];
    }
    let (first, rest) = path.split_once('.').unwrap_or((path, ""));
    let child = match (value, first) {
        (Value::Array(all), "*") => return all.iter().flat_map(|element| select(element, rest)).collect(),
        (Value::Array(all), "#") => return vec![all.len().into()],
        (Value::Array(all), index) => index.parse().ok().and_then(|index: usize| all.get(index)),
        (other, name) => other.get(name),
    };
    child.map(|child| select(child, rest)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn printed_values_parse_back() {
        let value =
            json!({"A": [1, "1", "", "a b", "q\"]\\", null, "null", true], "B": {"C": [], "D": "@t"}});
        assert_eq!(parse(&print(&value)).unwrap(), value);
    }

    #[test]
    fn paths_select_elements_and_lengths() {
        let value = parse("{T=[{N=a} {N=b}]}").unwrap();
        assert_eq!(select(&value, "T.*.N"), ["a", "b"]);
        assert_eq!(select(&value, "T.#"), [2]);
        assert!(select(&value, "T.2.N").is_empty());
    }
}
