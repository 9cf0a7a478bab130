//! Reads the records to produce from standard input.

use std::io::{BufRead, Read as _, stdin};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use clap::{Args, ValueEnum};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use wire::batch::{Header, Record};

use crate::commands::now_ms;
use crate::commands::topic::record_text::JsonRecord;

/// The maximum record size, which equals the brokers' default request size limit.
const RECORD_BYTES_MAX: u64 = 100 << 20;
/// The maximum number of records to read ahead.
const QUEUE_MAX: usize = 4096;
/// The maximum number of bytes to read ahead. A single record may exceed it.
const QUEUE_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// Each line is a value.
    Lines,
    /// Each line is a record as `topic consume --json` prints it.
    Json,
    /// All of the input is one value.
    Whole,
}

#[derive(Clone, Debug, Args)]
pub(super) struct Input {
    /// The form of the input.
    #[arg(long, value_enum, default_value_t = Format::Lines)]
    format: Format,
    /// The key of every record.
    #[arg(short, long)]
    key: Option<String>,
    /// Split each line at the first occurrence of this text into a key and a value.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["key", "format"])]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// A header of every record. May be repeated.
    #[arg(short = 'H', long, value_name = "KEY=VALUE", value_parser = header)]
    header: Vec<Header>,
    /// Send an empty value as null, which deletes its key from a compacted topic.
    #[arg(long)]
    tombstones: bool,
}

/// An input record waiting to be sent. It counts against the read-ahead byte limit until it is dropped.
pub(super) struct Queued {
    pub(super) record: Record,
    _permit: OwnedSemaphorePermit,
}

impl Input {
    /// Spawns a detached thread that reads records from standard input into the returned channel. The thread stops
    /// after sending its first error.
    pub(super) fn spawn(self) -> mpsc::Receiver<anyhow::Result<Queued>> {
        let (sender, receiver) = mpsc::channel(QUEUE_MAX);
        std::thread::spawn(move || {
            if let Err(error) = self.read_all(&mut stdin().lock(), &sender) {
                drop(sender.blocking_send(Err(error)));
            }
        });
        receiver
    }

    fn read_all(
        &self,
        input: &mut impl BufRead,
        sender: &mpsc::Sender<anyhow::Result<Queued>>,
    ) -> anyhow::Result<()> {
        let budget = Arc::new(Semaphore::new(QUEUE_BYTES_MAX));
        for number in 1u64.. {
            let place = || format!("line {number} of the input");
            let Some(bytes) = self.read(input, number == 1).with_context(place)? else { break };
            let weight = u32::try_from(bytes.len().min(QUEUE_BYTES_MAX))?;
            let record = self.parse(bytes).with_context(place)?;
            let permit = futures::executor::block_on(budget.clone().acquire_many_owned(weight))?;
            if sender.blocking_send(Ok(Queued { record, _permit: permit })).is_err() {
                break;
            }
        }
        Ok(())
    }

    fn read(&self, input: &mut impl BufRead, is_first: bool) -> anyhow::Result<Option<Bytes>> {
        let mut bytes = Vec::new();
        let mut limited = input.take(RECORD_BYTES_MAX);
        let is_present = match self.format {
            Format::Whole => is_first && limited.read_to_end(&mut bytes).map(|_| true)?,
            Format::Lines | Format::Json => limited.read_until(b'\n', &mut bytes)? > 0,
        };
        ensure!(limited.limit() > 0, "a record must be smaller than 100 MiB");

        if self.format != Format::Whole {
            bytes.pop_if(|last| *last == b'\n');
        }
        Ok(is_present.then(|| bytes.into()))
    }

    fn parse(&self, bytes: Bytes) -> anyhow::Result<Record> {
        let mut record = match (&self.key_separator, self.format) {
            (_, Format::Json) => serde_json::from_slice::<JsonRecord>(&bytes)?.into_record(now_ms())?,
            (Some(separator), _) => {
                let at = bytes.windows(separator.len()).position(|window| window == separator.as_bytes());
                let at = at.with_context(|| format!("it lacks the key separator {separator:?}"))?;
                let value = Some(bytes.slice(at + separator.len()..));
                Record { key: Some(bytes.slice(..at)), value, timestamp_ms: now_ms(), ..Record::default() }
            }
            (None, _) => Record { value: Some(bytes), timestamp_ms: now_ms(), ..Record::default() },
        };

        record.key = self.key.clone().map(Bytes::from).or(record.key);
        record.value = record.value.filter(|value| !(self.tombstones && value.is_empty()));
        if !self.header.is_empty() {
            record.headers = record.headers.iter().chain(self.header.clone()).collect();
        }
        Ok(record)
    }
}

fn header(text: &str) -> anyhow::Result<Header> {
    let (key, value) = text.split_once('=').context("KEY=VALUE is expected")?;
    Ok(Header { key: key.to_owned().into(), value: Some(value.to_owned().into()) })
}
