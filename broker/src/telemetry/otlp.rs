//! Adds resource attributes to OTLP metrics without decoding the metrics.
//!
//! The attributes are appended to each `ResourceMetrics` as a second `resource` field. Protobuf decoders merge
//! repeated occurrences of a message field, so the receiver sees them together with the client's own attributes.
//! Those of the same name are removed, and so is a `principal` at any other level.

use wire::records::schema::{get_uvarint, put_uvarint};

/// The Protobuf tags for length-delimited fields with field numbers 1 and 2.
const FIRST: u8 = 0x0a;
const SECOND: u8 = 0x12;
/// The attribute that names the authenticated client.
pub(super) const PRINCIPAL: &str = "principal";
/// The length to which attribute values are truncated, because they are repeated for every metric.
const VALUE_CHARS_MAX: usize = 255;

/// Adds resource `attributes` to encoded OTLP metrics. Returns `None` if `metrics` is not a `MetricsData` message,
/// or the result would exceed `bytes_max`.
pub(super) fn with_attributes(
    mut metrics: &[u8],
    attributes: &[(&str, String)],
    bytes_max: usize,
) -> Option<Vec<u8>> {
    let own_keys = Vec::from_iter(attributes.iter().map(|(key, _)| key.as_bytes()));
    let attributes = attributes.iter().flat_map(|(key, value)| {
        let value: String = value.chars().take(VALUE_CHARS_MAX).collect();
        field(
            FIRST,
            &[&field(FIRST, &[key.as_bytes()]), &field(SECOND, &[&field(FIRST, &[value.as_bytes()])])],
        )
    });
    let resource = field(FIRST, &[&attributes.collect::<Vec<u8>>()]);
    let mut labelled = Vec::new();
    while !metrics.is_empty() {
        metrics = metrics.strip_prefix(&[FIRST])?;
        let length = usize::try_from(get_uvarint(&mut metrics).ok()?).ok()?;
        let own = without_keys(metrics.split_off(..length)?, Message::ResourceMetrics, &own_keys)?;
        labelled.extend(field(FIRST, &[&own, &resource]));
        if labelled.len() > bytes_max {
            return None;
        }
    }
    Some(labelled)
}

/// The OTLP messages that hold attributes, or lead to them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Message {
    ResourceMetrics,
    Resource,
    ScopeMetrics,
    Metric,
    /// A gauge, sum, histogram or summary, with the field number of its points' attributes.
    Points(u32),
    /// A scope or a data point, with the field number of its attributes.
    Attributed(u32),
    KeyValue,
}

impl Message {
    fn child(self, number: u32) -> Option<Self> {
        Some(match (self, number) {
            (Self::ResourceMetrics, 1) => Self::Resource,
            // 1000 is the field of the same content in older versions of OTLP.
            (Self::ResourceMetrics, 2 | 1000) => Self::ScopeMetrics,
            (Self::Resource, 1) => Self::KeyValue,
            (Self::ScopeMetrics, 1) => Self::Attributed(3),
            (Self::ScopeMetrics, 2) => Self::Metric,
            (Self::Metric, 5 | 7 | 11) => Self::Points(7),
            (Self::Metric, 9) => Self::Points(9),
            (Self::Metric, 10) => Self::Points(1),
            (Self::Points(attributes), 1) => Self::Attributed(attributes),
            (Self::Attributed(attributes), _) if attributes == number => Self::KeyValue,
            _ => return None,
        })
    }
}

/// A Protobuf field.
struct Field<'a> {
    number: u32,
    whole: &'a [u8],
    /// The content of a length-delimited field.
    content: Option<&'a [u8]>,
}

impl<'a> Field<'a> {
    fn take(input: &mut &'a [u8]) -> Option<Self> {
        let start = *input;
        let tag = get_uvarint(input).ok()?;
        let length = match tag & 7 {
            0 => input.iter().position(|byte| byte & 0x80 == 0)? + 1,
            1 => 8,
            2 => usize::try_from(get_uvarint(input).ok()?).ok()?,
            5 => 4,
            _ => return None,
        };
        let content = input.split_off(..length)?;
        let whole = start.get(..start.len() - input.len())?;
        Some(Self { number: tag >> 3, whole, content: (tag & 7 == 2).then_some(content) })
    }
}

/// Copies a message without the attributes that the client must not set.
fn without_keys(mut input: &[u8], message: Message, resource_keys: &[&[u8]]) -> Option<Vec<u8>> {
    let reserved = if message == Message::Resource { resource_keys } else { &[PRINCIPAL.as_bytes()] };
    let mut kept = Vec::new();
    while !input.is_empty() {
        let Field { number, whole, content } = Field::take(&mut input)?;
        match message.child(number).zip(content) {
            Some((Message::KeyValue, pair)) if has_key(pair, reserved)? => {}
            Some((Message::KeyValue, _)) | None => kept.extend_from_slice(whole),
            Some((child, content)) => {
                let content = without_keys(content, child, resource_keys)?;
                put_uvarint(number << 3 | 2, &mut kept);
                put_uvarint(u32::try_from(content.len()).ok()?, &mut kept);
                kept.extend(content);
            }
        }
    }
    Some(kept)
}

fn has_key(mut pair: &[u8], keys: &[&[u8]]) -> Option<bool> {
    while !pair.is_empty() {
        let field = Field::take(&mut pair)?;
        if field.number == 1 && field.content.is_some_and(|key| keys.contains(&key)) {
            return Some(true);
        }
    }
    Some(false)
}

fn field(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut field = vec![tag];
    let length: usize = parts.iter().map(|part| part.len()).sum();
    put_uvarint(u32::try_from(length).unwrap_or(u32::MAX), &mut field);
    parts.iter().for_each(|part| field.extend_from_slice(part));
    field
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_resource_gets_the_attributes_and_other_bytes_are_refused() {
        let attributes = [("k", "v".to_owned())];
        let one = b"\x0a\x0e\x12\x00\x0a\x0a\x0a\x08\x0a\x01k\x12\x03\x0a\x01v";
        assert_eq!(
            with_attributes(b"\x0a\x02\x12\x00\x0a\x02\x12\x00", &attributes, 32),
            Some(one.repeat(2))
        );
        assert_eq!(with_attributes(b"\x0a\x02\x12\x00", &attributes, 15), None);
        for malformed in [b"\x0a".as_slice(), b"\x0a\x05\x12", b"text"] {
            assert_eq!(with_attributes(malformed, &attributes, 32), None);
        }
    }

    #[test]
    fn a_client_cannot_set_its_principal_at_any_level() {
        let pair = |tag, key: &str| field(tag, &[&field(FIRST, &[key.as_bytes()])]);
        let metrics = |keys: &[&str]| {
            let pairs = |tag| keys.iter().flat_map(|key| pair(tag, key)).collect::<Vec<_>>();
            let point = field(FIRST, &[b"\x40\x81\x01", &pairs(7 << 3 | 2)]);
            let metric = field(SECOND, &[&field(5 << 3 | 2, &[&point])]);
            let scope = field(FIRST, &[&pairs(3 << 3 | 2)]);
            field(FIRST, &[&field(FIRST, &[&pairs(FIRST)]), &field(SECOND, &[&scope, &metric])])
        };
        let labelled =
            |keys| with_attributes(&metrics(keys), &[(PRINCIPAL, "User:bob".to_owned())], 999).unwrap();
        assert_eq!(labelled(&["topic", PRINCIPAL]), labelled(&["topic"]));
        assert_ne!(labelled(&["topic"]), labelled(&[]));
    }
}
