//! Builds requests from the table of message layouts, with one array as long as wanted.

use std::str::Split;

use uuid::Uuid;

const TABLE: &str = include_str!("../../wire/src/shape/messages.txt");

enum Type {
    Fixed(usize),
    String,
    Bytes,
    /// The array's number within its request, and its element.
    Array(usize, Box<Type>),
    Nullable(Box<Type>),
    Struct(Vec<Type>),
}

/// The untagged fields of a request in one version.
pub(super) struct Schema {
    key: i16,
    version: i16,
    is_flexible: bool,
    body: Type,
    pub(super) arrays: usize,
}

/// What to put into a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Filling {
    pub(super) long_array: usize,
    pub(super) length: usize,
    /// The length of the arrays within the long one.
    pub(super) inner_length: usize,
    /// Every string that is not made distinct.
    pub(super) name: &'static str,
    /// Whether the long array's elements differ in their first field, instead of all naming what exists.
    pub(super) is_distinct: bool,
    /// The integers of the request itself, such as a replica id. Its flags are set if this is negative. Integers within
    /// arrays are 1.
    pub(super) integer: i64,
    /// The flags and types within the long array.
    pub(super) byte: u8,
    pub(super) topic_id: Uuid,
}

fn contains(versions: &str, version: i16) -> bool {
    let versions = versions.replace('+', "-999");
    let (first, last) = versions.split_once('-').unwrap_or((&versions, &versions));
    first.parse().is_ok_and(|first: i16| (first..=last.parse().unwrap()).contains(&version))
}

impl Schema {
    /// `None` for Plimsoll's own APIs.
    pub(super) fn of(key: i16, version: i16) -> Option<Self> {
        let line =
            TABLE.lines().find(|line| line.starts_with(&format!("{key} ")) && line.contains("Request "))?;
        let mut words = line.split(' ');
        let is_flexible = contains(words.nth(2)?, version);
        let mut schema = Self { key, version, is_flexible, body: Type::Bytes, arrays: 0 };
        schema.body = schema.parse(words.next()?, &mut words);
        Some(schema)
    }

    fn parse(&mut self, word: &str, rest: &mut Split<'_, char>) -> Type {
        match word.split_at(1) {
            ("s", _) => Type::String,
            ("b", _) => Type::Bytes,
            ("?", present) => Type::Nullable(self.parse(present, rest).into()),
            ("[", element) => {
                self.arrays += 1;
                Type::Array(self.arrays - 1, self.parse(element, rest).into())
            }
            ("{", _) => {
                let mut fields = Vec::new();
                while let Some(word) = rest.next().filter(|word| *word != "}") {
                    let mut parts = word.rsplit(':');
                    let arrays = self.arrays;
                    let field = self.parse(parts.next().unwrap(), rest);
                    if parts.all(|part| contains(part, self.version)) {
                        fields.push(field);
                    } else {
                        self.arrays = arrays;
                    }
                }
                Type::Struct(fields)
            }
            _ => Type::Fixed(word.parse().unwrap()),
        }
    }

    /// The frame with its length.
    pub(super) fn frame(&self, filling: Filling) -> Vec<u8> {
        let mut bytes = vec![0; 12];
        bytes[4..8].copy_from_slice(&[self.key.to_be_bytes(), self.version.to_be_bytes()].concat());
        bytes.extend([0xff, 0xff]);
        bytes.extend(self.is_flexible.then_some(0));
        let mut writer =
            Writer { filling, is_flexible: self.is_flexible, bytes, is_within: false, number: None };
        writer.write(&self.body, filling.integer);
        let length = writer.bytes.len() as u32 - 4;
        writer.bytes[..4].copy_from_slice(&length.to_be_bytes());
        writer.bytes
    }
}

struct Writer {
    filling: Filling,
    is_flexible: bool,
    bytes: Vec<u8>,
    is_within: bool,
    /// The number that makes the next name, id or index distinct.
    number: Option<usize>,
}

impl Writer {
    fn write(&mut self, kind: &Type, integer: i64) {
        match kind {
            Type::Fixed(1) if self.is_within => self.bytes.push(self.filling.byte),
            Type::Fixed(1) => self.bytes.push(u8::from(integer < 0)),
            Type::Fixed(16) => {
                let id =
                    self.number.take().map_or(self.filling.topic_id, |it| Uuid::from_u128(it as u128 + 9));
                self.bytes.extend(id.as_bytes());
            }
            Type::Fixed(width) => {
                let value = self.number.take().map_or(integer, |number| number as i64);
                self.bytes.extend(&value.to_be_bytes()[8 - width..]);
            }
            Type::String => {
                let text =
                    self.number.take().map_or(self.filling.name.to_owned(), |number| format!("n{number}"));
                self.length(text.len(), 2);
                self.bytes.extend(text.as_bytes());
            }
            Type::Bytes => self.length(0, 4),
            Type::Nullable(present) => {
                self.bytes.push(1);
                self.write(present, integer);
            }
            Type::Array(number, element) => {
                let is_long = *number == self.filling.long_array;
                let other_length = if self.is_within { self.filling.inner_length } else { 1 };
                let length = if is_long { self.filling.length } else { other_length };
                self.is_within |= is_long;
                self.length(length, 4);
                for number in 0..length {
                    if is_long && self.filling.is_distinct {
                        self.number = Some(number);
                    }
                    self.write(element, 1);
                }
                self.is_within &= !is_long;
            }
            Type::Struct(fields) => {
                fields.iter().for_each(|field| self.write(field, integer));
                self.bytes.extend(self.is_flexible.then_some(0));
            }
        }
    }

    fn length(&mut self, length: usize, width: usize) {
        if !self.is_flexible {
            return self.bytes.extend(&(length as u64).to_be_bytes()[8 - width..]);
        }
        let mut rest = length + 1;
        while rest >= 0x80 {
            self.bytes.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.bytes.push(rest as u8);
    }
}
