//! Adds resource attributes to OTLP metrics without decoding the metrics.
//!
//! The attributes are appended to each `ResourceMetrics` as a second `resource` field. Protobuf decoders merge
//! repeated occurrences of a message field, so the receiver sees them together with the client's own attributes.

use wire::records::schema::{get_uvarint, put_uvarint};

/// The Protobuf tags for length-delimited fields with field numbers 1 and 2.
const FIRST: u8 = 0x0a;
const SECOND: u8 = 0x12;
/// The length to which attribute values are truncated, because they are repeated for every metric.
const VALUE_CHARS_MAX: usize = 255;

/// Adds resource `attributes` to encoded OTLP metrics. Returns `None` if `metrics` is not a `MetricsData` message,
/// or the result would exceed `bytes_max`.
pub(super) fn with_attributes(
    mut metrics: &[u8],
    attributes: &[(&str, String)],
    bytes_max: usize,
) -> Option<Vec<u8>> {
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
        labelled.extend(field(FIRST, &[metrics.split_off(..length)?, &resource]));
        if labelled.len() > bytes_max {
            return None;
        }
    }
    Some(labelled)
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
}
