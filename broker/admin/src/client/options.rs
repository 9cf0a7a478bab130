//! The command-line options for connecting to a cluster.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;

use crate::terminal::quote;

/// The environment variable that stands in for `--broker`.
pub const ADDRESS_VARIABLE: &str = "PLIMSOLL_BROKER";
/// The environment variable that stands in for `--command-config`.
pub const COMMAND_CONFIG_VARIABLE: &str = "PLIMSOLL_COMMAND_CONFIG";
/// The address to use if neither `--broker` nor `PLIMSOLL_BROKER` is set.
pub const DEFAULT_ADDRESS: &str = "127.0.0.1:9092";

const DEFAULT_PORT: u16 = 9092;
const TIMEOUT_MAX: Duration = Duration::from_hours(24);

/// The addresses, the security settings and the timeout.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Common options", about = None, long_about = None)]
pub struct Options {
    /// Brokers of the cluster, separated by commas. The first that responds is used.
    #[arg(short, long, alias = "bootstrap-server", global = true, env = ADDRESS_VARIABLE)]
    #[arg(default_value = DEFAULT_ADDRESS, value_name = "HOST:PORT", value_delimiter = ',', value_parser = address)]
    broker: Vec<String>,
    /// File with Kafka's client properties for a secured listener: security.protocol, ssl.* and sasl.*.
    #[arg(long, global = true, env = COMMAND_CONFIG_VARIABLE, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// How long each request is retried.
    #[arg(long, global = true, default_value = "30s", value_name = "TIME", value_parser = timeout)]
    timeout: Duration,
}

impl Options {
    /// Creates options with `address` as the only bootstrap broker.
    #[must_use]
    pub fn new(address: String, command_config: Option<PathBuf>, timeout: Duration) -> Self {
        Self { broker: vec![address], command_config, timeout }
    }

    /// The addresses of `--broker`.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.broker.clone()
    }

    /// The file with the security settings.
    #[must_use]
    pub fn command_config(&self) -> Option<&Path> {
        self.command_config.as_deref()
    }

    /// How long each request is retried.
    #[must_use]
    pub const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// These options as shell-quoted arguments, for follow-up commands that are suggested to the user.
    #[must_use]
    pub fn arguments(&self) -> String {
        let broker = format!("--broker {}", quote(&self.broker.join(",")));
        match &self.command_config {
            Some(path) => format!("{broker} --command-config {}", quote(&path.to_string_lossy())),
            None => broker,
        }
    }
}

fn address(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    match wire::address::split(text) {
        Some((host, _)) if !host.is_empty() && !host.contains('/') => Ok(text.to_owned()),
        None if !text.is_empty() && !text.contains(':') => Ok(wire::address::join(text, DEFAULT_PORT)),
        _ => Err("an address is HOST:PORT, such as broker-1:9092 or [::1]:9092"),
    }
}

fn timeout(text: &str) -> anyhow::Result<Duration> {
    let timeout = units::duration(text)?;
    anyhow::ensure!(!timeout.is_zero() && timeout <= TIMEOUT_MAX, "a timeout is above 0 and at most 24h");
    Ok(timeout)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_omit_the_port() {
        assert_eq!(address(" broker-1 ").as_deref(), Ok("broker-1:9092"));
        assert_eq!(address("[::1]:9093").as_deref(), Ok("[::1]:9093"));
        for text in ["", ":9092", "host:port", "host:65536", "PLAINTEXT://host:9092"] {
            assert!(address(text).is_err(), "{text}");
        }
    }
}
