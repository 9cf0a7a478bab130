//! Decoding of responses. It is as strict as Kafka's own, and also refuses trailing bytes.

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kafka_protocol::ResponseError;
use serde_json::{Map, Value};

use super::batch::to_json;
use super::encode::CORRELATION_ID;
use super::reader::Reader;
use super::schema::{Api, Field, Kind};

/// Decodes a header and body. Error codes other than 0 become their names.
pub(crate) fn response(api: &Api, mut version: i16, frame: &[u8]) -> anyhow::Result<Value> {
    let mut reader = Reader(frame);
    ensure!(reader.int(4)? == i64::from(CORRELATION_ID), "the correlation id is not the request's");
    if api.name == "ApiVersions" {
        // ApiVersions is a special case: its response header never has tagged fields, and a response with
        // UNSUPPORTED_VERSION must be decoded as version 0.
        if reader.0.starts_with(&ResponseError::UnsupportedVersion.code().to_be_bytes()) {
            version = 0;
        }
    } else if api.response.is_flexible(version) {
        ensure!(reader.varint()? == 0, "the header has tagged fields");
    }
    let mut decoder = Decoder { reader, version, flexible: api.response.is_flexible(version) };
    let body = decoder.structure(api.response)?;
    ensure!(decoder.reader.0.is_empty(), "bytes follow the response");
    Ok(body)
}

struct Decoder<'a> {
    reader: Reader<'a>,
    version: i16,
    flexible: bool,
}

impl Decoder<'_> {
    fn structure(&mut self, parent: &Field) -> anyhow::Result<Value> {
        let mut values = Map::new();
        for field in parent.children(self.version).filter(|field| field.tag().is_none()) {
            values.insert(field.name.into(), self.field(field).context(field.name)?);
        }
        for _ in 0..if self.flexible { self.reader.varint()? } else { 0 } {
            let tag = self.reader.varint()?;
            let length = self.reader.varint()?;
            let field = parent.children(self.version).find(|field| field.tag() == Some(tag));
            let field = field.with_context(|| format!("this version has no tag {tag}"))?;
            let mut decoder = Self { reader: Reader(self.reader.take(length as usize)?), ..*self };
            values.insert(field.name.into(), decoder.field(field).context(field.name)?);
        }
        Ok(values.into())
    }

    fn field(&mut self, field: &Field) -> anyhow::Result<Value> {
        let is_nullable = field.is_nullable(self.version);
        let value = if field.is_array {
            match self.length(4)? {
                Some(length) => (0..length).map(|_| self.element(field)).collect::<anyhow::Result<_>>()?,
                None => Value::Null,
            }
        } else if field.kind == Kind::Struct && is_nullable && self.reader.int(1)? < 0 {
            Value::Null
        } else {
            self.element(field)?
        };
        ensure!(is_nullable || !value.is_null(), "null is not allowed in this version");
        Ok(value)
    }

    fn element(&mut self, field: &Field) -> anyhow::Result<Value> {
        Ok(match field.kind {
            Kind::Bool => (self.reader.int(1)? != 0).into(),
            Kind::Int(2) if field.name.ends_with("ErrorCode") => error_name(self.reader.int(2)? as i16),
            Kind::Int(width) => self.reader.int(width)?.into(),
            Kind::Uint16 => (self.reader.int(2)? as u16).into(),
            Kind::Uuid => URL_SAFE_NO_PAD.encode(self.reader.take(16)?).into(),
            Kind::Struct => self.structure(field)?,
            Kind::String => self.sized(2)?.map(String::from_utf8_lossy).into(),
            Kind::Bytes => self.sized(4)?.map(|bytes| bytes.escape_ascii().to_string()).into(),
            Kind::Records => self.sized(4)?.map(to_json::read).into(),
        })
    }

    fn sized(&mut self, width: usize) -> anyhow::Result<Option<&[u8]>> {
        self.length(width)?.map(|length| self.reader.take(length)).transpose()
    }

    fn length(&mut self, width: usize) -> anyhow::Result<Option<usize>> {
        let length = if self.flexible {
            self.reader.varint()?.wrapping_sub(1) as i64
        } else {
            self.reader.int(width)?
        };
        Ok(usize::try_from(length).ok())
    }
}

fn error_name(code: i16) -> Value {
    match ResponseError::try_from_code(code) {
        None => 0.into(),
        Some(ResponseError::Unknown(code)) => format!("Error{code}").into(),
        Some(error) => format!("{error:?}").into(),
    }
}
