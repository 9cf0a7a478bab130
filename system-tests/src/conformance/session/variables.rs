//! The `$name` variables of one test run, and the unique prefix of its topic and group names.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::Value;

use crate::conformance::script::identifier;
use crate::protocol::notation;

/// The variables that every sequence starts with.
pub(crate) const PREDEFINED: [&str; 6] = ["now", "cluster", "dir0", "dir1", "host", "port"];

/// The length of a test run's unique name prefix (`@` in test cases): `q`, six hexadecimal digits and `-`.
const PREFIX_LENGTH: usize = 8;

#[derive(Debug)]
pub(crate) struct Variables {
    pub(super) prefix: String,
    values: BTreeMap<String, Value>,
    /// Maps each captured ID to the first variable that held it.
    names: BTreeMap<String, String>,
}

impl Variables {
    /// Creates the variables for a test run, with a topic and group name prefix that is unique in this process.
    pub(super) fn new() -> Self {
        static NEXT: std::sync::LazyLock<std::sync::atomic::AtomicU32> =
            std::sync::LazyLock::new(|| rand::random::<u32>().into());
        let number = NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed) & 0xff_ffff;
        let mut variables = Self { prefix: format!("q{number:06x}-"), ..Self::placeholder() };
        variables.set("now", now_ms().into());
        variables
    }

    /// An empty set of variables, for validating a request without a broker.
    pub(crate) fn placeholder() -> Self {
        Self { prefix: "q000000-".into(), values: BTreeMap::new(), names: BTreeMap::new() }
    }

    pub(super) fn set(&mut self, name: &str, value: Value) {
        self.values.insert(name.into(), value);
    }

    /// Sets a variable to a value that the broker chose.
    pub(super) fn capture(&mut self, name: &str, value: Value, path: &str) {
        // Brokers assign different IDs, so responses are compared with each ID replaced by the name of the variable
        // that captured it. Record that name here. Names are looked up by value, so skip other numbers: an epoch of 1
        // would otherwise be mistaken for producer ID 1.
        if path.ends_with("Id") && !path.ends_with("GenerationId") && !path.ends_with("SessionId") {
            let earlier = self.names.values().filter(|known| identifier(known) == name).count();
            self.names.entry(notation::text(&value)).or_insert(format!("{name}{}", "'".repeat(earlier)));
        }
        self.set(name, value);
    }

    /// The name of the variable that captured `id`. A reassigned variable gets a `'` suffix per earlier ID: `x`,
    /// `x'`, `x''`.
    pub(super) fn name_of(&self, id: &Value) -> Option<String> {
        self.names.get(&notation::text(id)).map(|name| format!("${name}"))
    }

    /// Expands `@` (the run's name prefix), `$name` and `$name+1` (variables) and `x^100` (repetition) in
    /// `template`. Omits a field whose variable is not set.
    pub(crate) fn resolve(&self, template: &Value) -> Value {
        self.try_resolve(template).unwrap_or_default()
    }

    fn try_resolve(&self, template: &Value) -> Option<Value> {
        Some(match template {
            Value::Array(elements) => {
                elements.iter().filter_map(|element| self.try_resolve(element)).collect()
            }
            Value::Object(fields) => fields
                .iter()
                .filter_map(|(name, value)| Some((name.clone(), self.try_resolve(value)?)))
                .collect(),
            Value::String(text) => return self.resolve_text(text),
            other => other.clone(),
        })
    }

    fn resolve_text(&self, text: &str) -> Option<Value> {
        if let Some(reference) = text.strip_prefix('$') {
            let name = identifier(reference);
            let value = self.values.get(name);
            let rest = reference.strip_prefix(name)?;
            if rest.is_empty() {
                return value.cloned();
            }
            if let Ok(offset) = rest.parse() {
                return Some(value.and_then(Value::as_i64).unwrap_or_default().wrapping_add(offset).into());
            }
        }
        let text = repeat(text).replace('@', &self.prefix);
        let mut pieces = text.split('$');
        let mut result = pieces.next()?.to_owned();
        for piece in pieces {
            let name = identifier(piece);
            result += &notation::text(self.values.get(name)?);
            result += piece.strip_prefix(name)?;
        }
        Some(result.into())
    }

    /// Whether a topic or group name has the prefix of another test run.
    pub(super) fn is_foreign(&self, name: &str) -> bool {
        let digits = name.get(..PREFIX_LENGTH).and_then(|prefix| prefix.strip_prefix('q')?.strip_suffix('-'));
        digits.is_some_and(|digits| digits.chars().all(|digit| digit.is_ascii_hexdigit()))
            && !name.starts_with(&self.prefix)
    }
}

/// Points every endpoint in a request at `address`, so that no case can make a broker connect elsewhere.
pub(super) fn confine_endpoints(value: &mut Value, address: SocketAddr) {
    match value {
        Value::Array(elements) => elements.iter_mut().for_each(|element| confine_endpoints(element, address)),
        // Leave an ACL's host unchanged: the broker only matches clients against it, and never connects to it.
        Value::Object(fields) if fields.contains_key("Principal") => {}
        Value::Object(fields) if fields.contains_key("Host") || fields.contains_key("Port") => {
            fields.insert("Host".into(), address.ip().to_string().into());
            fields.insert("Port".into(), address.port().into());
        }
        Value::Object(fields) => fields.values_mut().for_each(|field| confine_endpoints(field, address)),
        _ => {}
    }
}

/// Expands a final `x^3` to `xxx`.
fn repeat(text: &str) -> String {
    let repeated = text.rsplit_once('^').and_then(|(start, count)| {
        let more = count.parse::<u32>().ok()?.checked_sub(1)?;
        Some(format!("{start}{}", start.chars().last()?.to_string().repeat(more as usize)))
    });
    repeated.unwrap_or_else(|| text.into())
}

pub(super) fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |elapsed| elapsed.as_millis() as i64)
}
