//! `plimsoll dev`

use std::io::{Write as _, stdout};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use metadata::quorum;
use wire::ids::{BrokerId, DirectoryId, random_uuid, uuid_to_string};

use super::format::{force, lost_metadata};
use super::run_node;
use crate::api::controller::QUORUM_DIRECTORY;
use crate::config::Properties;
use crate::node::{Node, StartError};

/// Runs one node that is broker and controller in one, with nothing to set up.
#[derive(Debug, Args)]
pub(super) struct Dev {
    /// Listen address; port 0 picks a free port.
    #[arg(long, default_value = "127.0.0.1:9092", value_name = "HOST:PORT")]
    listen: String,
    /// Data directory. Without it, the data is deleted when the node stops.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Last resort when the metadata in --data-dir is lost or damaged: move it aside and start with empty
    /// metadata. Afterwards `plimsoll rebuild-topics` registers the topics again.
    #[arg(long, requires = "data_dir")]
    force_new_quorum: bool,
}

const NODE: BrokerId = BrokerId(1);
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
        check_metadata(directory, self.force_new_quorum)?;
        format(directory)?;
        let kept = self.data_dir.as_deref();
        let result = run_node(properties(&self.listen, directory), |node| greet(node, kept)).await;
        // The general advice needs a server.properties, which this command does not have.
        if let Some(StartError::Quorum(quorum::StartError::Lost(loss))) =
            result.as_ref().err().and_then(|error| error.downcast_ref())
        {
            bail!("{loss}. {RECOVERY_ADVICE}");
        }
        result
    }
}

/// Refuses a directory whose metadata is lost, unless a new quorum is forced. Intact metadata is never
/// replaced, since the flag is easily repeated from the shell's history.
fn check_metadata(directory: &Path, is_forced: bool) -> anyhow::Result<()> {
    let (directories, metadata) = ([directory.to_owned()], directory.join(QUORUM_DIRECTORY));
    match lost_metadata(&directories, &metadata)? {
        Some(loss) if !is_forced => bail!("{loss}. {RECOVERY_ADVICE}"),
        _ if !is_forced => Ok(()),
        _ if quorum::is_intact(&metadata) => {
            bail!("{} is intact: start without --force-new-quorum", metadata.display())
        }
        _ => force(&directories, &metadata),
    }
}

/// Says what to type next.
fn greet(node: &Node, kept: Option<&Path>) {
    let address = node.addresses().first().map(|(_, address)| address.to_string()).unwrap_or_default();
    println!(
        "Plimsoll is ready at {address}. In another terminal:  echo hello | kcat -b {address} -t greetings -P"
    );
    // The reader may have closed the pipe.
    let _ = match kept {
        Some(directory) => writeln!(stdout(), "Ctrl-C stops it. The data stays in {}.", directory.display()),
        None => writeln!(stdout(), "Ctrl-C stops it and deletes the data."),
    };
}

/// Gives a new directory its identity.
fn format(directory: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(directory).with_context(|| format!("cannot make {}", directory.display()))?;
    if storage::MetaProperties::read(directory)?.is_none() {
        let identity = storage::MetaProperties {
            cluster_id: uuid_to_string(random_uuid()),
            node_id: NODE,
            directory_id: Some(DirectoryId::random()),
        };
        identity.write(directory)?;
    }
    Ok(())
}

/// Kafka's defaults, save for what one node that must start at once cannot have.
fn properties(listen: &str, directory: &Path) -> Properties {
    let listeners = format!("PLAINTEXT://{listen},CONTROLLER://127.0.0.1:0");
    let directory = directory.display().to_string();
    [
        ("process.roles", "broker,controller"),
        ("node.id", &NODE.to_string()),
        ("listeners", &listeners),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.voters", &format!("{NODE}@127.0.0.1:0")),
        ("log.dirs", &directory),
        ("offsets.topic.replication.factor", "1"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
        ("share.coordinator.state.topic.replication.factor", "1"),
        ("share.coordinator.state.topic.min.isr", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
        ("log.dir.ballast.bytes", "4194304"),
        // A workstation's disk is often nearly full, and other programs write to it in bursts.
        ("log.dir.watermark.low.max.free.bytes", "2147483648"),
        ("log.dir.watermark.high.max.free.bytes", "1073741824"),
        ("log.dir.watermark.critical.max.free.bytes", "536870912"),
        ("log.dir.fill.warning.ms", "60000"),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into()
}
