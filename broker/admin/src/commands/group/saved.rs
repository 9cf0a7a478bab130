//! Reads a file of saved offsets for `plimsoll group reset --from-file`.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use serde::Deserialize;
use wire::ids::TopicPartition;

use crate::commands::arguments;
use crate::terminal::printable;

const FILE_BYTES_MAX: u64 = 256 << 20;
const LINE_FORMAT: &str = "TOPIC,PARTITION,OFFSET is expected, such as orders,0,1200";

/// The output of `plimsoll group describe --json`.
#[derive(Deserialize)]
struct Described {
    partitions: Vec<DescribedPartition>,
}

#[derive(Deserialize)]
struct DescribedPartition {
    topic: String,
    partition: u32,
    // With this attribute, serde accepts null but not a missing field.
    #[serde(deserialize_with = "Option::deserialize")]
    offset: Option<u64>,
}

pub(super) fn read(path: &Path) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    ensure!(bytes.len() as u64 <= FILE_BYTES_MAX, "it is larger than 256 MiB");
    parse(&decode(&bytes).context("it is neither UTF-8 nor UTF-16 with a byte order mark")?)
}

/// Decodes UTF-8, or the UTF-16 that a redirection writes in Windows PowerShell.
fn decode(bytes: &[u8]) -> Option<String> {
    let utf16 = |units: &[u8], unit: fn([u8; 2]) -> u16| {
        let (units, []) = units.as_chunks::<2>() else { return None };
        char::decode_utf16(units.iter().copied().map(unit)).collect::<Result<_, _>>().ok()
    };
    match bytes {
        [0xff, 0xfe, units @ ..] => utf16(units, u16::from_le_bytes),
        [0xfe, 0xff, units @ ..] => utf16(units, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, text @ ..] | text => String::from_utf8(text.to_vec()).ok(),
    }
}

fn parse(text: &str) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
    let entries = if text.trim_start().starts_with('{') { parse_json(text)? } else { parse_lines(text)? };
    let mut offsets = BTreeMap::new();
    for (name, offset) in entries {
        ensure!(offsets.insert(name.clone(), offset).is_none(), "it has {name} twice");
    }
    ensure!(!offsets.is_empty(), "it has no offsets");
    Ok(offsets)
}

fn parse_json(text: &str) -> anyhow::Result<Vec<(TopicPartition, i64)>> {
    let described: Described =
        serde_json::from_str(text).context("it is not the output of `plimsoll group describe --json`")?;
    let mut entries = Vec::new();
    for DescribedPartition { topic, partition, offset } in described.partitions {
        if let Some(offset) = offset {
            let name = TopicPartition::new(arguments::topic(&topic)?, partition.try_into()?);
            entries.push((name, offset.try_into()?));
        }
    }
    Ok(entries)
}

/// Parses the lines that `kafka-consumer-groups --export` writes for one group, or that `rpk group seek --to-file`
/// reads. No separator or quote can be part of a topic's name.
fn parse_lines(text: &str) -> anyhow::Result<Vec<(TopicPartition, i64)>> {
    let mut entries = Vec::new();
    for (number, line) in (1..).zip(text.replace("\r\n", "\n").split(['\n', '\r'])) {
        let fields = split(line);
        let is_heading =
            entries.is_empty() && fields.join(",").eq_ignore_ascii_case("topic,partition,offset");
        if fields.is_empty() || is_heading || line.trim_start().starts_with('#') {
            continue;
        }
        let shown = String::from_iter(line.chars().take(80));
        entries
            .push(parse_fields(&fields).with_context(|| format!("line {number}, `{}`", printable(&shown)))?);
    }
    Ok(entries)
}

/// Splits a line at its semicolons, or else its commas, or else its spaces. Empty fields at its end are dropped.
fn split(line: &str) -> Vec<&str> {
    let mut fields: Vec<_> = match [';', ','].into_iter().find(|separator| line.contains(*separator)) {
        Some(separator) => line.split(separator).map(str::trim).collect(),
        None => line.split_whitespace().collect(),
    };
    for field in &mut fields {
        *field = field.strip_prefix('"').and_then(|it| it.strip_suffix('"')).map_or(*field, str::trim);
    }
    while fields.pop_if(|field| field.is_empty()).is_some() {}
    fields
}

fn parse_fields(fields: &[&str]) -> anyhow::Result<(TopicPartition, i64)> {
    let [topic, partition, offset] = fields else { bail!(LINE_FORMAT) };
    Ok((
        TopicPartition::new(arguments::topic(topic)?, arguments::index(partition)?),
        arguments::offset(offset)?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_format_gives_the_same_offsets() {
        let utf16 = "\u{feff}a,0,5\r\nb.c,1,7".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let json = r#"{"group":"g","partitions":[{"topic":"a","partition":0,"offset":5},
            {"topic":"a","partition":1,"offset":null},{"topic":"b.c","partition":1,"offset":7}]}"#;
        let texts = [
            "a,0,5\nb.c,1,7\n",
            "\u{feff}Topic;Partition;Offset\r\n\"a\";0;5\r\nb.c;1;7",
            "# x\na 0\t5\n\nb.c 1 7",
            json,
        ];
        for bytes in texts.map(|text| text.as_bytes().to_vec()).into_iter().chain([utf16]) {
            let offsets = parse(&decode(&bytes).unwrap()).unwrap();
            assert_eq!(
                offsets,
                [(TopicPartition::new("a", 0), 5), (TopicPartition::new("b.c", 1), 7)].into()
            );
        }
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (text, cause) in [
            ("a,0,5\na,1", "line 2, `a,1`: TOPIC,PARTITION,OFFSET"),
            ("a,0,-1", "an offset is a number from 0"),
            ("a,0,1,200", "line 1"),
            ("a,,\"1,000\"", "line 1"),
            ("a,\"1,000\"", "line 1"),
            ("a;1,000", "line 1"),
            ("a,0,5\na,0,6", "a-0 twice"),
            ("\n", "no offsets"),
            (r#"{"partitions":[{"topic":"a","partition":0}]}"#, "missing field `offset`"),
        ] {
            let error = format!("{:#}", parse(text).unwrap_err());
            assert!(error.contains(cause), "{error}");
        }
    }
}
