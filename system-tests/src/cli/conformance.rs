//! `system-tests conformance`

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;

use crate::conformance::{Options, Suite};

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/conformance");

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The sequences to run: AREA, AREA/CASE or generated/SEED. By default, all written cases.
    names: Vec<String>,
    /// Run the cases in this file.
    #[arg(long, value_name = "FILE")]
    file: Vec<PathBuf>,
    /// Run this many generated sequences.
    #[arg(long, value_name = "COUNT", default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=100_000))]
    generate: u64,
    /// The seed of the first generated sequence.
    #[arg(long, default_value_t = 0)]
    seed: u32,
    /// Run only the steps at these positions, as printed for a shrunk sequence.
    #[arg(long, value_delimiter = ',', value_name = "N,...", requires = "names", conflicts_with_all = ["record", "recorded"])]
    steps: Vec<usize>,
    /// Compare with Kafka's recorded responses, which needs no Java.
    #[arg(long, conflicts_with_all = ["record", "serve", "kafka", "generate", "file"])]
    recorded: bool,
    /// Record Kafka's responses to the written cases.
    #[arg(long, conflicts_with_all = ["serve", "generate", "file"])]
    record: bool,
    /// Start Apache Kafka and leave it running, for `--kafka`.
    #[arg(long, conflicts_with = "kafka")]
    serve: bool,
    /// Use the Apache Kafka that `--serve` started.
    #[arg(long, value_name = "ADDRESS")]
    kafka: Option<SocketAddr>,
    /// Report the known faults too.
    #[arg(long)]
    strict: bool,
    /// Report generated sequences without shrinking them.
    #[arg(long)]
    no_shrink: bool,
    /// Print every request and response.
    #[arg(long, short)]
    verbose: bool,
    /// The number of sequences that run at once.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=64))]
    jobs: u8,
    /// The directory with the cases, recordings and lists of differences.
    #[arg(long, default_value = DIRECTORY, hide_default_value = true)]
    directory: PathBuf,
}

impl Arguments {
    pub(super) fn run(self) -> anyhow::Result<bool> {
        let suite = Suite::load(Options {
            directory: self.directory,
            names: self.names,
            files: self.file,
            seeds: self.seed.into()..u64::from(self.seed) + self.generate,
            steps: self.steps,
            kafka: self.kafka,
            jobs: self.jobs.into(),
            shrinks: !self.no_shrink,
            is_strict: self.strict,
            is_verbose: self.verbose,
        })?;
        match (self.serve, self.record, self.recorded) {
            (true, ..) => suite.serve(),
            (_, true, _) => suite.record(),
            (.., true) => suite.replay(),
            _ => suite.compare(),
        }
    }
}
