//! Encoding of requests.

use anyhow::{Context as _, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::BufMut as _;
use serde_json::Value;

use super::batch::from_json;
use super::schema::{self, Api, Field, Kind};
use crate::protocol::notation;

const CLIENT_ID: &str = "conformance";
pub(super) const CORRELATION_ID: i32 = 7;

/// Encodes a request's header and body, omitting fields that do not exist in `version`.
pub(crate) fn request(api: &Api, version: i16, fields: &Value) -> anyhow::Result<Vec<u8>> {
    let mut encoder = Encoder::new(api.request, version);
    encoder.out.put_i16(api.key);
    encoder.out.put_i16(version);
    encoder.out.put_i32(CORRELATION_ID);
    encoder.out.put_i16(CLIENT_ID.len() as i16);
    encoder.out.put_slice(CLIENT_ID.as_bytes());
    if encoder.flexible {
        encoder.out.put_u8(0);
    }
    encoder.structure(api.request, fields)?;
    Ok(encoder.out)
}

/// Encodes the value of a `bytes` field. The value is either text, or an embedded message written as
/// `{Message=Name Version=0 Fields={...}}`.
fn bytes(value: &Value) -> anyhow::Result<Vec<u8>> {
    let Some(name) = value.get("Message").and_then(Value::as_str) else {
        return Ok(notation::text(value).into_bytes());
    };
    let version = value.get("Version").and_then(Value::as_i64).unwrap_or_default() as i16;
    let fields = value.get("Fields").context("an embedded message needs Fields")?;
    if let Some(api) = schema::api(name) {
        return request(api, version, fields);
    }
    let message = schema::message(name).with_context(|| format!("there is no message {name}"))?;
    let mut encoder = Encoder::new(message, version);
    encoder.out.put_i16(version);
    encoder.structure(message, fields)?;
    Ok(encoder.out)
}

pub(super) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

struct Encoder {
    out: Vec<u8>,
    version: i16,
    flexible: bool,
}

impl Encoder {
    fn new(message: &Field, version: i16) -> Self {
        Self { out: Vec::new(), version, flexible: message.is_flexible(version) }
    }

    fn structure(&mut self, parent: &Field, value: &Value) -> anyhow::Result<()> {
        let values = value.as_object().context("expected {Name=value ...}")?;
        if let Some(unknown) = values.keys().find(|name| parent.child(name).is_none()) {
            let names: Vec<_> = parent.fields.iter().map(|field| field.name).collect();
            bail!("there is no field {unknown}; the fields are {}", names.join(", "));
        }

        let mut tagged = Vec::new();
        for field in parent.children(self.version) {
            match (field.tag(), values.get(field.name)) {
                (None, Some(value)) => self.field(field, value).context(field.name)?,
                (None, None) => self.field(field, &field.default())?,
                (Some(tag), Some(value)) => {
                    let mut encoder = Self { out: Vec::new(), ..*self };
                    encoder.field(field, value).context(field.name)?;
                    tagged.push((tag, encoder.out));
                }
                (Some(_), None) => {}
            }
        }

        if self.flexible {
            tagged.sort();
            put_varint(&mut self.out, tagged.len() as u64);
            for (tag, bytes) in tagged {
                put_varint(&mut self.out, tag);
                put_varint(&mut self.out, bytes.len() as u64);
                self.out.extend(bytes);
            }
        }
        Ok(())
    }

    fn field(&mut self, field: &Field, value: &Value) -> anyhow::Result<()> {
        if !field.is_array {
            if field.kind == Kind::Struct && field.is_nullable(self.version) {
                self.out.put_i8(if value.is_null() { -1 } else { 1 });
                if value.is_null() {
                    return Ok(());
                }
            }
            return self.element(field, value);
        }
        ensure!(value.is_array() || value.is_null(), "expected [...] or null");
        self.length(value.as_array().map(Vec::len), 4);
        value.as_array().into_iter().flatten().try_for_each(|element| self.element(field, element))
    }

    fn element(&mut self, field: &Field, value: &Value) -> anyhow::Result<()> {
        let expected = |what: &str| format!("expected {what}, found {}", notation::print(value));
        let integer = || value.as_i64().with_context(|| expected("an integer"));
        match field.kind {
            Kind::Bool => self.out.put_u8(value.as_bool().with_context(|| expected("true or false"))?.into()),
            Kind::Int(width) => self.out.put_int(integer()?, width),
            Kind::Uint16 => self.out.put_int(integer()?, 2),
            Kind::Uuid => {
                let id = URL_SAFE_NO_PAD.decode(notation::text(value)).ok().filter(|id| id.len() == 16);
                self.out.extend(id.with_context(|| expected("a UUID in base64"))?);
            }
            Kind::Struct => self.structure(field, value)?,
            Kind::String if value.is_null() => self.length(None, 2),
            Kind::Bytes | Kind::Records if value.is_null() => self.length(None, 4),
            Kind::String => self.sized(notation::text(value).as_bytes(), 2),
            Kind::Bytes => self.sized(&bytes(value)?, 4),
            Kind::Records => self.sized(&from_json::write(value)?, 4),
        }
        Ok(())
    }

    fn sized(&mut self, bytes: &[u8], width: usize) {
        self.length(Some(bytes.len()), width);
        self.out.put_slice(bytes);
    }

    fn length(&mut self, length: Option<usize>, width: usize) {
        let length = length.map_or(-1, |length| length as i64);
        if self.flexible {
            put_varint(&mut self.out, (length + 1) as u64);
        } else {
            self.out.put_int(length, width);
        }
    }
}
