//! Record headers, which the broker passes through unchanged.

use bytes::{BufMut as _, Bytes, BytesMut};

use super::record::take_nullable;
use super::varint;

/// One header of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The key. The protocol specifies UTF-8, but it is not validated, so that any bytes round-trip.
    pub key: Bytes,
    /// The content.
    pub value: Option<Bytes>,
}

/// A record's headers, kept encoded because decoding can take 30 times the memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Headers(Bytes);

impl Default for Headers {
    fn default() -> Self {
        // An empty list is encoded as a header count of zero.
        Self(Bytes::from_static(&[0]))
    }
}

impl Headers {
    /// Validates and wraps a record's encoded headers. Returns `None` if `content` is malformed or has trailing
    /// bytes.
    pub(super) fn read(content: Bytes) -> Option<Self> {
        let headers = Self(content);
        let mut rest = headers.0.clone();
        let count = usize::try_from(varint::take_i32(&mut rest)?).ok()?;
        for _ in 0..count {
            take(&mut rest)?;
        }
        rest.is_empty().then_some(headers)
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Decodes the headers lazily.
    pub fn iter(&self) -> impl Iterator<Item = Header> {
        let mut rest = self.0.clone();
        let _count = varint::take_i32(&mut rest);
        std::iter::from_fn(move || take(&mut rest))
    }
}

impl FromIterator<Header> for Headers {
    fn from_iter<T: IntoIterator<Item = Header>>(headers: T) -> Self {
        let mut count = 0;
        let mut fields = BytesMut::new();
        for header in headers {
            put_nullable(&mut fields, Some(&header.key));
            put_nullable(&mut fields, header.value.as_deref());
            count += 1;
        }
        let mut content = BytesMut::new();
        varint::put(&mut content, count);
        content.put_slice(&fields);
        Self(content.freeze())
    }
}

fn take(rest: &mut Bytes) -> Option<Header> {
    Some(Header { key: take_nullable(rest)??, value: take_nullable(rest)? })
}

pub(super) fn put_nullable(buffer: &mut BytesMut, field: Option<&[u8]>) {
    match field {
        None => varint::put(buffer, -1),
        Some(field) => {
            varint::put(buffer, field.len() as i64);
            buffer.put_slice(field);
        }
    }
}
