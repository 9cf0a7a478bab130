//! `plimsoll container`

mod environment;
mod ignored;

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::{Args, Parser};
use rustix::fs::{MemfdFlags, memfd_create};
use storage::MetaProperties;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::format::Format;
use super::run_node;
use super::server::load_checked;
use crate::config::{self, BrokerConfig, NodeConfig, Properties};
use crate::log_levels;
use crate::node::{directories, lock_directories};
use environment::Variables;

/// The cluster id if `CLUSTER_ID` is unset, as in the apache/kafka image. It is a constant so that all nodes
/// agree.
const DEFAULT_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
const MOUNTED_CONFIG: &str = "/mnt/shared/config/server.properties";
/// The environment variable in which the container image sets the default metrics listener. Unlike
/// `KAFKA_METRICS_LISTENER`, it does not override a mounted server.properties.
const DEFAULT_METRICS_LISTENER: &str = "PLIMSOLL_DEFAULT_METRICS_LISTENER";
const SECRETS: &str = "/etc/kafka/secrets";
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a node from the variables of the apache/kafka image.
#[derive(Debug, Args)]
pub(super) struct Container {
    /// Properties that the variables override, if the file exists.
    #[arg(long, default_value = MOUNTED_CONFIG, value_name = "FILE")]
    config: PathBuf,
    /// Instead of running a node, exit with 0 if this container's node is ready.
    #[arg(long)]
    check_ready: bool,
    /// Further options of `plimsoll format` for the first start, such as --standalone or --add-scram. With
    /// --ignore-formatted, a volume that was replaced by an empty one is formatted too.
    #[arg(last = true, value_name = "FORMAT-OPTION")]
    format_options: Vec<String>,
}

#[derive(Parser)]
struct FormatCommand {
    #[command(flatten)]
    format: Format,
}

impl Container {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let variables = variables()?;
        // Use `symlink_metadata`, so that a dangling symlink counts as a config file that then fails to load. If it
        // counted as absent, the node would start on its defaults, which create a new cluster without security.
        let is_absent =
            self.config.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound);
        if is_absent && !self.check_ready && self.config != Path::new(MOUNTED_CONFIG) {
            tracing::warn!(path = %self.config.display(), "the file does not exist, so only the variables apply");
        }
        let mounted = if is_absent { Properties::new() } else { config::load(&self.config, &[])? };
        let mut properties = environment::properties(mounted, &variables, Path::new(SECRETS))?;
        if let Ok(address) = std::env::var(DEFAULT_METRICS_LISTENER) {
            properties.entry("metrics.listener".to_owned()).or_insert(address);
        }
        // Keep the generated server.properties in memory: it holds passwords, and the root filesystem may be
        // read-only.
        let mut file = File::from(memfd_create("server.properties", MemfdFlags::CLOEXEC)?);
        file.write_all(environment::to_file(&properties).as_bytes())?;
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        if self.check_ready {
            return check_ready(&BrokerConfig::read(&config::load(Path::new(&path), &[])?)?).await;
        }
        let given = |name| variables.get(name).map(|value| value.trim()).filter(|value| !value.is_empty());
        if let Some(level) = given("KAFKA_LOG4J_ROOT_LOGLEVEL") {
            let level = if level.eq_ignore_ascii_case("FATAL") { "ERROR" } else { level };
            log_levels::change(&[("root", Some(level))], false).context("KAFKA_LOG4J_ROOT_LOGLEVEL")?;
        }
        let properties = load_checked(Path::new(&path), &[])?;
        let config = BrokerConfig::read(&properties)?;
        let locks = lock_directories(&config, &NodeConfig::read(&config)?)?;
        let (is_new, formatted_for) = survey(&config, given("CLUSTER_ID"))?;
        if is_new
            || self.format_options.iter().any(|option| ["-g", "--ignore-formatted"].contains(&&**option))
        {
            let cluster_id = formatted_for.as_deref().or(given("CLUSTER_ID")).unwrap_or(DEFAULT_CLUSTER_ID);
            let cluster_id = format!("--cluster-id={cluster_id}");
            let arguments = ["plimsoll format".to_owned(), cluster_id, format!("--config={path}")];
            FormatCommand::try_parse_from(arguments.into_iter().chain(self.format_options))?
                .format
                .run_with(&locks)?;
        }
        run_node(properties, Some(locks), |_| {}).await.inspect_err(|error| {
            if format!("{error:#}").contains("--ignore-formatted") {
                tracing::error!("to format a replaced volume, start this container once as `plimsoll container -- --ignore-formatted`");
            }
        })
    }
}

fn variables() -> anyhow::Result<Variables> {
    let named = std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value)));
    let relevant = named.filter(|(name, _)| name.starts_with("KAFKA_") || name == "CLUSTER_ID");
    let text = |(name, value): (String, std::ffi::OsString)| {
        let value = value.into_string().ok().with_context(|| format!("the value of {name} is not UTF-8"))?;
        Ok((name, value))
    };
    relevant.map(text).collect()
}

/// Returns whether the node is new, meaning that all of its directories are readable and unformatted, and the cluster
/// id of any formatted directory. An empty directory next to a formatted one does not make the node new, because it
/// may be a volume that failed to mount.
fn survey(config: &BrokerConfig, cluster_id: Option<&str>) -> anyhow::Result<(bool, Option<String>)> {
    let mut is_new = true;
    let mut formatted_for = None;
    for directory in directories(config) {
        let found = MetaProperties::read(&directory);
        if let (Ok(Some(found)), Some(cluster_id)) = (&found, cluster_id)
            && found.cluster_id != cluster_id
        {
            bail!(
                "CLUSTER_ID is {cluster_id}, but {} belongs to cluster {}",
                directory.display(),
                found.cluster_id
            );
        }
        is_new &= matches!(found, Ok(None));
        formatted_for = formatted_for.or(found.ok().flatten().map(|found| found.cluster_id));
    }
    Ok((is_new, formatted_for))
}

async fn check_ready(config: &BrokerConfig) -> anyhow::Result<()> {
    let address = config.metrics_listener.as_deref().and_then(wire::address::split);
    let (host, port) = address.context("metrics.listener is not set to HOST:PORT")?;
    let host = if ["", "0.0.0.0", "::"].contains(&host) { "localhost" } else { host };
    let request = async {
        let mut stream = TcpStream::connect((host, port)).await?;
        let mut response = String::new();
        stream.write_all(b"GET /health/ready HTTP/1.0\r\n\r\n").await?;
        stream.read_to_string(&mut response).await.map(|_| response)
    };
    let response = tokio::time::timeout(PROBE_TIMEOUT, request).await.unwrap_or_else(|late| Err(late.into()));
    let response =
        response.with_context(|| format!("no response from {}", wire::address::join(host, port)))?;
    ensure!(
        response.split(' ').nth(1) == Some("200"),
        "not ready: {}",
        response.lines().last().unwrap_or_default()
    );
    Ok(())
}
