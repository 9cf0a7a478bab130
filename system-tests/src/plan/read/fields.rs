//! Typed access to TOML values. Errors carry the position of the invalid value in the file.

use std::cell::RefCell;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::Duration;

use quotafs::Size;
use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeTable, DeValue, ValueDeserializer};

use crate::plan::action::Settings;

const DURATION_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

/// A validation error, with its byte offset in the file.
#[derive(Debug)]
pub(super) struct Invalid {
    pub(super) offset: usize,
    pub(super) message: String,
}

pub(super) type Result<T> = std::result::Result<T, Invalid>;

/// A TOML table that tracks which keys were read, so that unknown keys can be rejected.
pub(super) struct Fields<'a> {
    table: &'a DeTable<'a>,
    offset: usize,
    /// The table's name in error messages.
    pub(super) title: RefCell<String>,
    known: RefCell<Vec<&'static str>>,
}

impl<'a> Fields<'a> {
    pub(super) fn new(table: &'a DeTable<'a>, offset: usize, title: String) -> Self {
        Self { table, offset, title: title.into(), known: RefCell::default() }
    }

    pub(super) fn get(&self, key: &'static str) -> Option<Field<'a>> {
        if !self.known.borrow().contains(&key) {
            self.known.borrow_mut().push(key);
        }
        let (_, value) = self.table.iter().find(|(found, _)| found.get_ref() == key)?;
        Some(Field { key, value })
    }

    pub(super) fn required(&self, key: &'static str) -> Result<Field<'a>> {
        self.get(key).ok_or_else(|| {
            let present: Vec<_> = self.table.keys().map(|key| key.get_ref().as_ref()).collect();
            let present = if present.is_empty() { "no keys".into() } else { present.join(", ") };
            self.invalid(format!("needs `{key}`; it has {present}"))
        })
    }

    pub(super) fn optional<T>(
        &self,
        key: &'static str,
        read: impl FnOnce(Field<'a>) -> Result<T>,
    ) -> Result<Option<T>> {
        self.get(key).map(read).transpose()
    }

    pub(super) fn invalid(&self, problem: impl Display) -> Invalid {
        Invalid { offset: self.offset, message: format!("{} {problem}", self.title.borrow()) }
    }

    /// Returns an error if the table has an unknown key, meaning one that the parser never read.
    pub(super) fn finish(&self) -> Result<()> {
        let known = self.known.borrow();
        let unknown = self.table.keys().filter(|key| !known.contains(&key.get_ref().as_ref()));
        let Some(key) = unknown.min_by_key(|key| key.span().start) else { return Ok(()) };
        let name = key.get_ref().escape_debug();
        let title = self.title.borrow();
        let message = format!("unknown key `{name}` in {title}; its keys are {}", known.join(", "));
        Err(Invalid { offset: key.span().start, message })
    }
}

/// A value and the key that it belongs to.
#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    key: &'a str,
    value: &'a Spanned<DeValue<'a>>,
}

impl<'a> Field<'a> {
    pub(super) fn invalid(self, problem: impl Display) -> Invalid {
        Invalid {
            offset: self.value.span().start,
            message: format!("`{}`: {problem}", self.key.escape_debug()),
        }
    }

    pub(super) fn expected(self, wanted: impl Display) -> Invalid {
        let found = match self.value.get_ref() {
            DeValue::String(text) => format!("{text:?}"),
            DeValue::Integer(number) => number.to_string(),
            DeValue::Float(number) => number.to_string(),
            DeValue::Boolean(value) => value.to_string(),
            DeValue::Datetime(time) => time.to_string(),
            DeValue::Array(items) if items.is_empty() => "an empty list".into(),
            DeValue::Array(_) => "a list".into(),
            DeValue::Table(_) => "a table".into(),
        };
        self.invalid(format!("expected {wanted}, found {found}"))
    }

    pub(super) fn as_text(self) -> Option<&'a str> {
        self.value.get_ref().as_str()
    }

    pub(super) fn text(self) -> Result<&'a str> {
        self.as_text().filter(|text| !text.contains('\0')).ok_or_else(|| self.expected("text in quotes"))
    }

    pub(super) fn boolean(self) -> Result<bool> {
        self.value.get_ref().as_bool().ok_or_else(|| self.expected("true or false"))
    }

    pub(super) fn as_integer(self) -> Option<i64> {
        let number = self.value.get_ref().as_integer()?;
        i64::from_str_radix(number.as_str(), number.radix()).ok()
    }

    pub(super) fn integer<T: TryFrom<i64> + PartialOrd + Display>(
        self,
        range: RangeInclusive<T>,
    ) -> Result<T> {
        let number = self.as_integer().and_then(|number| T::try_from(number).ok());
        number
            .filter(|number| range.contains(number))
            .ok_or_else(|| self.expected(format!("a whole number from {} to {}", range.start(), range.end())))
    }

    pub(super) fn size(self, range: RangeInclusive<u64>) -> Result<u64> {
        let bytes = match self.as_text() {
            Some(text) => text.replace(' ', "").parse::<Size>().map_err(|error| self.invalid(error))?.0,
            None => self.as_integer().and_then(|bytes| u64::try_from(bytes).ok()).unwrap_or(u64::MAX),
        };
        let wanted = || format!("a size from \"{}\" to \"{}\"", Size(*range.start()), Size(*range.end()));
        if range.contains(&bytes) { Ok(bytes) } else { Err(self.expected(wanted())) }
    }

    pub(super) fn duration(self) -> Result<Duration> {
        self.as_text().and_then(duration).ok_or_else(|| {
            self.expected("a duration with a unit, such as \"500ms\", \"1.5s\" or \"2m\", of at most 30 days")
        })
    }

    /// Parses an optionally signed duration that is a whole number of seconds.
    pub(super) fn signed_seconds(self) -> Result<i64> {
        let seconds = |text: &str| {
            let (sign, text) =
                text.strip_prefix('-').map_or((1, text.trim_start_matches('+')), |text| (-1, text));
            Some(
                sign * i64::try_from(duration(text).filter(|time| time.subsec_nanos() == 0)?.as_secs())
                    .ok()?,
            )
        };
        self.as_text()
            .and_then(seconds)
            .ok_or_else(|| self.expected("whole seconds, such as \"+90s\" or \"-1h\""))
    }

    pub(super) fn as_list(self) -> Option<impl Iterator<Item = Self>> {
        Some(self.value.get_ref().as_array()?.iter().map(move |value| Self { key: self.key, value }))
    }

    /// Parses a non-empty list, applying `read` to each item.
    pub(super) fn list<T>(self, read: impl FnMut(Self) -> Result<T>) -> Result<Vec<T>> {
        let items = self.as_list().into_iter().flatten().map(read).collect::<Result<Vec<_>>>()?;
        if items.is_empty() { Err(self.expected("a list with at least one item")) } else { Ok(items) }
    }

    pub(super) fn table(self) -> Result<Fields<'a>> {
        self.table_named(format!("[{}]", self.key))
    }

    /// Parses this value as a TOML array of tables, written as `[[key]]`.
    pub(super) fn tables(self) -> Result<Vec<Fields<'a>>> {
        let items = self
            .as_list()
            .ok_or_else(|| self.expected(format!("tables that begin with [[{}]]", self.key)))?;
        items.map(|item| item.table_named(format!("[[{}]]", self.key))).collect()
    }

    fn table_named(self, title: String) -> Result<Fields<'a>> {
        let table =
            self.value.get_ref().as_table().ok_or_else(|| self.expected(format!("one table, {title}")))?;
        Ok(Fields::new(table, self.value.span().start, title))
    }

    /// Reads Kafka properties, flattening the nested tables that TOML makes of `a.b = 1`. `check` returns an error
    /// message for an invalid key or value.
    pub(super) fn settings(self, check: impl Fn(&str, &str) -> Option<String>) -> Result<Settings> {
        let mut settings = Settings::new();
        let mut tables =
            vec![(String::new(), self.value.get_ref().as_table().ok_or_else(|| self.expected("a table"))?)];
        while let Some((prefix, table)) = tables.pop() {
            for (key, value) in table {
                let key = format!("{prefix}{}", key.get_ref());
                if let Some(table) = value.get_ref().as_table() {
                    tables.push((key + ".", table));
                    continue;
                }
                let field = Field { key: &key, value };
                let text = match field.as_list() {
                    Some(items) => items.map(Field::scalar).collect::<Result<Vec<_>>>()?.join(","),
                    None => field.scalar()?,
                };
                if key.is_empty()
                    || !key.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter))
                {
                    return Err(field.invalid("a key has only letters, digits, `.`, `_` and `-`"));
                }
                if let Some(problem) = check(&key, &text) {
                    return Err(field.invalid(problem));
                }
                if settings.insert(key.clone(), text).is_some() {
                    return Err(field.invalid("it is set twice"));
                }
            }
        }
        Ok(settings)
    }

    /// Converts a TOML string, number or boolean to a string.
    pub(super) fn scalar(self) -> Result<String> {
        match self.value.get_ref() {
            DeValue::String(_) => self.text().map(String::from),
            DeValue::Integer(_) => self.integer(i64::MIN..=i64::MAX).map(|number| number.to_string()),
            DeValue::Float(number) => Ok(number.as_str().into()),
            DeValue::Boolean(value) => Ok(value.to_string()),
            _ => Err(self.expected("text, a number, true or false")),
        }
    }

    pub(super) fn deserialize<T: DeserializeOwned>(self) -> Result<T> {
        T::deserialize(ValueDeserializer::from(self.value.clone())).map_err(|error| {
            let invalid = self.invalid(error.message());
            Invalid { offset: error.span().map_or(invalid.offset, |span| span.start), ..invalid }
        })
    }
}

fn duration(text: &str) -> Option<Duration> {
    humantime::parse_duration(text.trim()).ok().filter(|duration| *duration <= DURATION_MAX)
}
