//! `plimsoll dump-log`

use std::io::{BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use bytes::Bytes;
use clap::Args;
use serde_json::{Value, json};
use storage::log::offline::{DumpEntry, dump};
use wire::batch::{Batch, BatchHeader, Marker, Record};

use crate::log_levels::printable_json;

const INFLATED_BYTES_MAX: usize = 256 << 20;

#[derive(Debug, Args)]
pub(super) struct DumpLog {
    /// Files (.log, .index, .timeindex, .txnindex, .snapshot), or partition directories for all their
    /// segments.
    #[arg(required_unless_present = "files", value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// The same as a comma-separated list, as kafka-dump-log takes it.
    #[arg(long, value_delimiter = ',', value_name = "PATH,...")]
    files: Vec<PathBuf>,
    /// Also print each record, with its key, value and headers.
    #[arg(long, visible_alias = "print-data-log")]
    records: bool,
    /// Print JSON, one object per line.
    #[arg(long)]
    json: bool,
}

/// The named values of one line, in the order in which they are printed.
type Fields = Vec<(&'static str, Value)>;

macro_rules! fields {
    ($($name:ident: $value:expr),* $(,)?) => { vec![$((stringify!($name), json!($value))),*] };
}

struct Printer<'a, W> {
    options: &'a DumpLog,
    out: W,
    is_damaged: bool,
}

impl DumpLog {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let mut printer =
            Printer { options: &self, out: BufWriter::new(std::io::stdout().lock()), is_damaged: false };
        match self.paths.iter().chain(&self.files).try_for_each(|path| printer.path(path)) {
            // Ignore a broken pipe, which only means that a reader such as `head` has exited.
            Err(error) if error.downcast_ref().map(std::io::Error::kind) == Some(ErrorKind::BrokenPipe) => {}
            result => result?,
        }
        anyhow::ensure!(!printer.is_damaged, "found damaged bytes");
        Ok(())
    }
}

impl<W: Write> Printer<'_, W> {
    fn path(&mut self, path: &Path) -> anyhow::Result<()> {
        for file in expand(path).with_context(|| format!("cannot dump {}", path.display()))? {
            self.line("file", fields!(path: file.to_string_lossy()))?;
            dump(&file, |entry| anyhow::Ok(self.entry(entry)?))?;
        }
        Ok(self.out.flush()?)
    }

    fn entry(&mut self, entry: DumpEntry) -> std::io::Result<()> {
        let (kind, fields) = match entry {
            DumpEntry::Batch(position, batch) => return self.batch(position, &batch),
            DumpEntry::Damaged(bytes, reason) => {
                return self.damage(bytes.start, bytes.end - bytes.start, &reason);
            }
            DumpEntry::Offset(offset, position) => ("index", fields!(offset: offset.0, position: position)),
            DumpEntry::Time(timestamp, offset) => ("time", fields!(timestamp: timestamp, offset: offset.0)),
            DumpEntry::Aborted(it) => (
                "aborted",
                fields! {
                    producer_id: it.producer_id.0, first_offset: it.first_offset.0, last_offset: it.last_offset.0,
                    last_stable_offset: it.last_stable_offset.0,
                },
            ),
            DumpEntry::Producer(id, it) => (
                "producer",
                fields! {
                    producer_id: id.0, producer_epoch: it.epoch.0, last_sequence: it.last_sequence(),
                    last_timestamp: it.last_timestamp_ms, coordinator_epoch: it.coordinator_epoch,
                    transaction_start: it.transaction_start.map(|offset| offset.0),
                },
            ),
        };
        self.line(kind, fields)
    }

    fn batch(&mut self, position: u64, batch: &Batch) -> std::io::Result<()> {
        self.line("batch", batch_fields(position, &batch.header))?;
        if !self.options.records {
            return Ok(());
        }
        match batch.records(INFLATED_BYTES_MAX) {
            Ok(records) => {
                records.iter().try_for_each(|it| self.line("record", record_fields(&batch.header, it)))
            }
            Err(error) => self.damage(position, batch.bytes.len() as u64, &error.to_string()),
        }
    }

    fn damage(&mut self, position: u64, size: u64, reason: &str) -> std::io::Result<()> {
        self.is_damaged = true;
        self.line("damaged", fields!(position: position, size: size, reason: reason))
    }

    fn line(&mut self, kind: &str, fields: Fields) -> std::io::Result<()> {
        if self.options.json {
            let line = [("type", json!(kind))].into_iter().chain(fields).collect::<Value>();
            return writeln!(self.out, "{}", printable_json(&line.to_string()));
        }
        write!(self.out, "{kind}")?;
        for (name, value) in fields {
            write!(self.out, " {name}={}", printable_json(&value.to_string()))?;
        }
        writeln!(self.out)
    }
}

/// Returns the sorted segment files in `path` if it is a directory, or else `path` itself.
fn expand(path: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if !path.metadata()?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = path.read_dir()?.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "log"));
    files.sort();
    anyhow::ensure!(!files.is_empty(), "the directory has no .log file");
    Ok(files)
}

fn batch_fields(position: u64, header: &BatchHeader) -> Fields {
    let attributes = header.attributes;
    fields! {
        base_offset: header.base_offset.0, last_offset: header.last_offset().0, count: header.record_count,
        position: position, size: header.size_bytes(), leader_epoch: header.leader_epoch.0,
        max_timestamp: header.max_timestamp_ms, producer_id: header.producer_id.0,
        producer_epoch: header.producer_epoch.0, base_sequence: header.base_sequence,
        transactional: attributes.is_transactional(), control: attributes.is_control(),
        compression: attributes.compression().map(|codec| format!("{codec:?}").to_lowercase()), crc: header.crc,
    }
}

fn record_fields(header: &BatchHeader, record: &Record) -> Fields {
    let mut all = fields!(offset: record.offset.0, timestamp: record.timestamp_ms);
    if let Some(marker) = Marker::from_record(record).filter(|_| header.attributes.is_control()) {
        let outcome = if marker.committed { "commit" } else { "abort" };
        all.extend(fields!(marker: outcome, coordinator_epoch: marker.coordinator_epoch));
    } else {
        let headers: Vec<_> =
            record.headers.iter().map(|it| [data(Some(&it.key)), data(it.value.as_ref())]).collect();
        all.extend(
            fields!(key: data(record.key.as_ref()), value: data(record.value.as_ref()), headers: headers),
        );
    }
    all
}

/// Converts bytes to JSON without loss: valid UTF-8 becomes a string, and anything else becomes `{"hex": …}`.
fn data(bytes: Option<&Bytes>) -> Value {
    bytes.map_or(Value::Null, |bytes| {
        std::str::from_utf8(bytes).map_or_else(|_| json!({"hex": format!("{bytes:x}")}), Value::from)
    })
}
