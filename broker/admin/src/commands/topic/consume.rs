//! `plimsoll topic consume`

use std::io::{self, BufWriter, ErrorKind, IsTerminal as _, Stdout, Write as _, stdout};
use std::ops::ControlFlow;
use std::time::Instant;

use anyhow::{Context as _, bail};
use clap::{Args, value_parser};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use wire::batch::Record;
use wire::ids::TopicPartition;

use super::fetched::visit_records;
use super::record_text::JsonRecord;
use crate::client::{
    Admin, Error, FETCH_VERSION, Isolation, Lookup, Peer, Results, Route, by_topic, check, only, topic_name,
};
use crate::commands::arguments;
use crate::commands::position::{self, Bounds, Position};
use crate::terminal::{Failures, Output, printable};

const PARTITION_BYTES_MAX: i32 = 1 << 20;
const RESPONSE_BYTES_MAX: i32 = 16 << 20;
/// The `max_wait_ms` of a Fetch request when the previous fetch returned no records.
const IDLE_WAIT_MS: i32 = 250;

#[derive(Debug, Args)]
pub struct Consume {
    /// The topic.
    #[arg(value_parser = arguments::topic)]
    topic: String,
    /// Begin at start, end, an offset, an age such as 2h, or a time such as 2030-01-31T18:00:00, @1896112800 or
    /// @1896112800000ms. A time is in UTC unless it ends in a time zone offset such as +09:00.
    #[arg(long, default_value = "start", value_name = "POSITION")]
    from: Position,
    /// Begin this many offsets before the end of each partition.
    #[arg(long, value_name = "N", conflicts_with = "from", value_parser = value_parser!(i64).range(0..))]
    last: Option<i64>,
    /// Read only these partitions, separated by commas.
    #[arg(short, long, value_name = "N", value_delimiter = ',', value_parser = arguments::index)]
    partition: Vec<i32>,
    /// Stop after this many records.
    #[arg(short = 'n', long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Wait for new records, instead of stopping at the present end.
    #[arg(short, long)]
    follow: bool,
    /// Print each key, and this text between it and the value.
    #[arg(long, value_name = "TEXT")]
    key_separator: Option<String>,
    /// Include the records of open and aborted transactions.
    #[arg(long)]
    read_uncommitted: bool,
}

impl Consume {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let mut failures = Failures::default();
        let mut wanted = self.wanted(admin, &mut failures).await?;
        let mut printer = Printer::new(&self, output);
        let mut advanced_at = Instant::now();
        let mut is_idle = false;

        // With `--follow`, stop at the first failure: failures are only reported at exit, and the loop would
        // otherwise run forever.
        while !wanted.is_empty() && (failures.is_empty() || !self.follow) {
            let before = wanted.clone();
            for (name, fetched) in self.fetch(admin, &before, is_idle).await {
                let Some(range) = wanted.get_mut(&name) else { continue };
                let flow = match fetched {
                    Ok(data) => visit_records(data, range, |record| printer.print(&name, record)),
                    Err(error) => skip_deleted(admin, &name, &mut range.start, error).await,
                };
                match failures.check(&name, flow.map_err(|error| format!("{error:#}"))) {
                    Some(ControlFlow::Continue(())) if !range.is_empty() => {}
                    Some(ControlFlow::Break(())) => return printer.finish().and(failures.finish()),
                    _ => drop(wanted.remove(&name)),
                }
            }
            if printer.flush().is_break() {
                break;
            }

            is_idle = wanted == before;
            if !is_idle {
                advanced_at = Instant::now();
            } else if !self.follow && advanced_at.elapsed() > admin.options().timeout() {
                for (name, range) in std::mem::take(&mut wanted) {
                    failures
                        .add(name, format_args!("the broker sends no records from offset {}", range.start));
                }
            }
        }
        printer.finish().and(failures.finish())
    }

    const fn isolation(&self) -> Isolation {
        if self.read_uncommitted { Isolation::ReadUncommitted } else { Isolation::ReadCommitted }
    }

    /// Returns the offset range to print for each partition, omitting partitions with nothing to print.
    async fn wanted(&self, admin: &Admin, failures: &mut Failures) -> anyhow::Result<Bounds> {
        let partitions = position::select(&super::find(admin, &self.topic).await?, &self.partition)?;
        let bounds = failures.keep("", admin.bounds(partitions, self.isolation()).await);
        self.from.check_offset(&bounds)?;
        let starts = failures.keep("", self.from.offsets(admin, &bounds).await);

        let wanted = starts.into_iter().filter_map(|(name, start)| {
            let range = bounds.get(&name)?;
            let start =
                position::clamp(self.last.map_or(start, |last| range.end.saturating_sub(last)), range);
            Some((name, start..if self.follow { i64::MAX } else { range.end }))
        });
        Ok(wanted.filter(|(_, range)| !range.is_empty()).collect())
    }

    async fn fetch(
        &self,
        admin: &Admin,
        wanted: &Bounds,
        is_idle: bool,
    ) -> Results<TopicPartition, PartitionData> {
        let entry = |name: &TopicPartition| {
            FetchPartition::default()
                .with_partition(name.partition)
                .with_fetch_offset(wanted.get(name).map_or(0, |range| range.start))
                .with_partition_max_bytes(PARTITION_BYTES_MAX)
        };
        let send = async |peer: &Peer, partitions: &[TopicPartition]| {
            let topics = by_topic(partitions, entry).map(|(name, partitions)| {
                FetchTopic::default().with_topic(topic_name(name)).with_partitions(partitions)
            });
            // Long-poll only if the previous fetch returned nothing. Otherwise, waiting on a broker with no new
            // records would delay the records that other brokers have ready.
            let request = FetchRequest::default()
                .with_max_wait_ms(if is_idle { IDLE_WAIT_MS.min(admin.broker_timeout_ms()) } else { 0 })
                .with_min_bytes(1)
                .with_max_bytes(RESPONSE_BYTES_MAX)
                .with_isolation_level(self.isolation() as i8)
                .with_topics(topics.collect());
            let response = peer.call_up_to(request, FETCH_VERSION).await?;
            check(response.error_code, None)?;

            let results = response.responses.into_iter().flat_map(|topic| topic.partitions).map(|data| {
                (
                    TopicPartition::new(&self.topic, data.partition_index),
                    check(data.error_code, None).map(|()| data),
                )
            });
            Ok(results.collect())
        };
        admin.call_each(wanted.keys().cloned(), |name| Route::Leader(name.clone()), send).await
    }
}

/// Skips to the log start offset if retention has deleted `offset`. Any other error is returned.
async fn skip_deleted(
    admin: &Admin,
    name: &TopicPartition,
    offset: &mut i64,
    error: Error,
) -> anyhow::Result<ControlFlow<()>> {
    if error.code() == Some(ResponseError::OffsetOutOfRange) {
        let start = only(admin.list_offsets([name.clone()], Lookup::Start).await)?;
        if start > *offset {
            eprintln!("{name}: offsets {offset} to {} were deleted before they were read", start - 1);
            *offset = start;
            return Ok(ControlFlow::Continue(()));
        }
    }
    bail!("at offset {offset}: {error}")
}

/// Writes records to standard output until the `--count` limit is reached or the output is closed.
struct Printer<'a> {
    out: BufWriter<Stdout>,
    is_json: bool,
    is_terminal: bool,
    key_separator: Option<&'a str>,
    remaining: u64,
    error: Option<io::Error>,
}

impl<'a> Printer<'a> {
    fn new(consume: &'a Consume, output: Output) -> Self {
        Self {
            out: BufWriter::new(stdout()),
            is_json: output.is_json(),
            is_terminal: stdout().is_terminal(),
            key_separator: consume.key_separator.as_deref(),
            remaining: consume.count.unwrap_or(u64::MAX),
            error: None,
        }
    }

    fn print(&mut self, partition: &TopicPartition, record: &Record) -> ControlFlow<()> {
        self.error = self.write(partition, record).err();
        self.remaining -= 1;
        self.flow()
    }

    fn flush(&mut self) -> ControlFlow<()> {
        self.error = self.error.take().or_else(|| self.out.flush().err());
        self.flow()
    }

    const fn flow(&self) -> ControlFlow<()> {
        if self.error.is_some() || self.remaining == 0 {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    fn write(&mut self, partition: &TopicPartition, record: &Record) -> io::Result<()> {
        if self.is_json {
            return writeln!(self.out, "{}", serde_json::to_string(&JsonRecord::new(partition, record))?);
        }

        if let Some(separator) = self.key_separator {
            self.write_field(record.key.as_deref().unwrap_or_default())?;
            self.out.write_all(separator.as_bytes())?;
        }
        self.write_field(record.value.as_deref().unwrap_or_default())?;
        self.out.write_all(b"\n")
    }

    /// Writes a record's key or value. Control characters are escaped if the output is a terminal; otherwise the
    /// bytes are written unchanged.
    fn write_field(&mut self, bytes: &[u8]) -> io::Result<()> {
        if !self.is_terminal {
            return self.out.write_all(bytes);
        }
        bytes.utf8_chunks().try_for_each(|chunk| {
            write!(self.out, "{}{}", printable(chunk.valid()), chunk.invalid().escape_ascii())
        })
    }

    /// Finishes the output. A closed pipe is not an error, since a reader such as `head` may exit early.
    fn finish(mut self) -> anyhow::Result<()> {
        match self.error.take().or_else(|| self.out.flush().err()) {
            Some(error) if error.kind() != ErrorKind::BrokenPipe => Err(error).context("writing the records"),
            _ => Ok(()),
        }
    }
}
