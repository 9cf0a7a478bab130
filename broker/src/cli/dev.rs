//! `plimsoll dev`

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use metadata::quorum;
use storage::DirectoryLocks;
use wire::ids::{BrokerId, DirectoryId, QUORUM_DIRECTORY, random_uuid, uuid_to_string};

use super::format::{force, lost_metadata};
use super::{run_node, server, single_node};
use crate::config::{self, Properties};
use crate::node::{Node, StartError};

/// Runs one node that is broker and controller in one, with nothing to set up.
#[derive(Debug, Args)]
pub(super) struct Dev {
    /// Listen address; port 0 picks a free port.
    #[arg(long, default_value = "127.0.0.1:9092", value_name = "HOST:PORT")]
    listen: String,
    /// The address that clients are told to connect to, if it is not the listen address: behind a port mapping,
    /// or when listening on all interfaces. Without a port, that of --listen is used.
    #[arg(long, value_name = "HOST[:PORT]", value_parser = advertised_address)]
    advertise: Option<(String, u16)>,
    /// Set a broker property; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
    /// Data directory. Without it, the data is deleted when the node stops.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Last resort when the metadata in --data-dir is lost or damaged: move it aside and start with empty
    /// metadata. Afterwards `plimsoll rebuild-topics` registers the topics again.
    #[arg(long, requires = "data_dir")]
    force_new_quorum: bool,
}

const NODE: BrokerId = BrokerId(1);
const ADVERTISED: &str = "advertised.listeners";
/// The keys that cannot be overridden, because the data directory's identity and layout depend on them.
const FIXED: [&str; 8] = [
    "process.roles",
    "node.id",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "controller.listener.names",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
];
const RECOVERY_ADVICE: &str = "If the metadata cannot be put back, run `plimsoll dev` once with --force-new-quorum, and \
    then `plimsoll rebuild-topics --broker HOST:PORT`. That keeps the records but not the topic configs";

impl Dev {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let temporary = match self.data_dir {
            Some(_) => None,
            None => Some(
                tempfile::Builder::new()
                    .prefix("plimsoll-")
                    .tempdir()
                    .context("cannot create the data directory")?,
            ),
        };
        let directory = match (&self.data_dir, &temporary) {
            (Some(directory), _) => directory.as_path(),
            (None, Some(directory)) => directory.path(),
            (None, None) => Path::new("."),
        };
        let properties = self.properties(directory)?;
        // Validate the configuration before writing anything to the data directory.
        server::report("the configuration", config::review_properties(&properties))?;
        let locks = DirectoryLocks::acquire(&[directory.to_owned()])?;
        check_metadata(&locks, directory, self.force_new_quorum)?;
        format(&locks, directory)?;
        let kept = self.data_dir.as_deref();
        let result =
            run_node(properties, Some(locks), |node| greet(node, self.advertise.as_ref(), kept)).await;
        // If the metadata is lost, give recovery advice that fits `plimsoll dev`. The advice in the original error
        // needs a server.properties file, which this command does not have.
        if let Some(StartError::Quorum(quorum::StartError::Lost(loss))) =
            result.as_ref().err().and_then(|error| error.downcast_ref())
        {
            bail!("{loss}. {RECOVERY_ADVICE}");
        }
        result
    }

    fn properties(&self, directory: &Path) -> anyhow::Result<Properties> {
        // Apply the overrides to an empty config file, so that they are parsed exactly as in `plimsoll server`.
        let overrides = config::load(Path::new("/dev/null"), &self.overrides)?;
        if let Some(key) = FIXED.iter().find(|key| overrides.contains_key(**key)) {
            bail!(
                "`plimsoll dev` cannot override {key}: --data-dir sets the directory, and `plimsoll server` runs \
                 any other layout"
            );
        }
        let mut given: Properties = [
            ("node.id", NODE.to_string().as_str()),
            ("log.dirs", &directory.display().to_string()),
            ("log.dir.ballast.bytes", "4194304"),
            // Keep the disk watermarks' free-space thresholds and the fill warning time small. A workstation's disk
            // is often nearly full, and other programs write to it in bursts, so the defaults would cause needless
            // warnings and throttling.
            ("log.dir.watermark.low.max.free.bytes", "2147483648"),
            ("log.dir.watermark.high.max.free.bytes", "1073741824"),
            ("log.dir.watermark.critical.max.free.bytes", "536870912"),
            ("log.dir.fill.warning.ms", "60000"),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into();
        if let Some((host, port)) = &self.advertise {
            if overrides.contains_key(ADVERTISED) {
                bail!("--advertise and --override {ADVERTISED} set the same thing: use one of them");
            }
            given.insert(ADVERTISED.to_owned(), format!("PLAINTEXT://{}", wire::address::join(host, *port)));
        }
        given.extend(overrides);
        Ok(single_node::properties(&self.listen, given))
    }
}

/// Parses `HOST[:PORT]`. A missing port is returned as 0, which means the port that the listener is bound to.
fn advertised_address(text: &str) -> anyhow::Result<(String, u16)> {
    let bare = text.trim_start_matches('[').trim_end_matches(']');
    let is_bare = !text.contains(':') || bare.parse::<Ipv6Addr>().is_ok();
    let parsed = if is_bare { Some((bare, 0)) } else { wire::address::split(text) };
    let is_name =
        |host: &str| host.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter));
    match parsed {
        Some(("" | "0.0.0.0" | "::", _)) => bail!("clients need a host that they can connect to"),
        Some((host, port)) if is_name(host) || host.parse::<Ipv6Addr>().is_ok() => {
            Ok((host.to_owned(), port))
        }
        _ => bail!("HOST or HOST:PORT is expected, such as localhost:19092"),
    }
}

/// Fails if the directory has lost its metadata, unless `--force-new-quorum` is given. The flag never replaces
/// intact metadata, because it is easily repeated by accident from the shell history.
fn check_metadata(locks: &DirectoryLocks, directory: &Path, is_forced: bool) -> anyhow::Result<()> {
    let directories = [directory.to_owned()];
    let metadata = directory.join(QUORUM_DIRECTORY);
    match lost_metadata(&directories, &metadata)? {
        Some(loss) if !is_forced => bail!("{loss}. {RECOVERY_ADVICE}"),
        _ if !is_forced => Ok(()),
        _ if quorum::is_intact(&metadata) => {
            bail!("{} is intact: start without --force-new-quorum", metadata.display())
        }
        _ => force(locks, &directories, directory),
    }
}

/// Prints the node's address and the first commands to try.
fn greet(node: &Node, advertised: Option<&(String, u16)>, kept: Option<&Path>) {
    let address = match (advertised, node.addresses().first()) {
        (Some((host, 0)), Some((_, bound))) => wire::address::join(host, bound.port()),
        (Some((host, port)), _) => wire::address::join(host, *port),
        (None, bound) => bound.map(|(_, address)| address.to_string()).unwrap_or_default(),
    };
    println!(
        "Plimsoll is ready at {address}. In another terminal:  echo hello | kcat -b {address} -t greetings -P"
    );
    match kept {
        Some(directory) => println!("Ctrl-C stops it. The data stays in {}.", directory.display()),
        None => println!("Ctrl-C stops it and deletes the data."),
    }
}

/// Writes `meta.properties` to a new directory.
fn format(locks: &DirectoryLocks, directory: &Path) -> anyhow::Result<()> {
    if storage::MetaProperties::read(directory)?.is_none() {
        let identity = storage::MetaProperties {
            cluster_id: uuid_to_string(random_uuid()),
            node_id: NODE,
            directory_id: Some(DirectoryId::random()),
        };
        identity.format(&locks.get_or_create(directory)?)?;
    }
    Ok(())
}
