//! The record counts and printed output of user-supplied applications, in the form stored in `events.json`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::tail;

const OUTPUT_LINES: usize = 40;
const OUTPUT_BYTES: u64 = 16 << 10;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Applications {
    /// One time series for each checked pair of input and output topics.
    pub(super) traffic: Vec<Traffic>,
    /// The last lines that each application printed, by its name.
    pub(super) output: BTreeMap<String, String>,
}

impl Applications {
    pub(super) fn is_empty(&self) -> bool {
        self.traffic.is_empty() && self.output.is_empty()
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Traffic {
    pub(super) input: String,
    pub(super) output: String,
    pub(super) group: Option<String>,
    pub(super) samples: Vec<TrafficSample>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct TrafficSample {
    pub(crate) at_s: f64,
    /// The number of committed records in the input topic so far.
    pub(crate) inputs: u64,
    pub(crate) outputs: u64,
    /// The number of input records that have no output record yet.
    pub(crate) pending: u64,
    /// The consumer lag, if the group is known.
    pub(crate) lag: Option<u64>,
}

/// Collects [`Applications`] while a scenario runs.
#[derive(Debug, Default)]
pub(crate) struct ApplicationLog {
    traffic: Vec<Traffic>,
    output_files: BTreeMap<String, PathBuf>,
}

impl ApplicationLog {
    /// Adds an empty time series for a pair of input and output topics, and returns its index.
    pub(crate) fn add_traffic(&mut self, input: &str, output: &str, group: Option<String>) -> usize {
        self.traffic.push(Traffic { input: input.into(), output: output.into(), group, samples: Vec::new() });
        self.traffic.len() - 1
    }

    pub(crate) fn add_sample(&mut self, series: usize, sample: TrafficSample) {
        if let Some(traffic) = self.traffic.get_mut(series) {
            traffic.samples.push(sample);
        }
    }

    pub(crate) fn add_output(&mut self, application: &str, file: &Path) {
        self.output_files.insert(application.into(), file.into());
    }

    pub(crate) fn snapshot(&self) -> Applications {
        let output = self.output_files.iter().map(|(name, file)| {
            (name.clone(), last_lines(file).unwrap_or_else(|error| format!("reading it failed: {error}")))
        });
        Applications { traffic: self.traffic.clone(), output: output.collect() }
    }
}

fn last_lines(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(OUTPUT_BYTES)))?;
    let mut bytes = Vec::new();
    file.take(OUTPUT_BYTES).read_to_end(&mut bytes)?;

    let plain = anstream::adapter::strip_str(&String::from_utf8_lossy(&bytes)).to_string();
    Ok(tail(&plain, OUTPUT_LINES))
}
