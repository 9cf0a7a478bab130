//! `plimsoll migrate`

mod check;
mod transfer;

use std::path::{Path, PathBuf};

use anyhow::bail;
use clap::{Args, Subcommand};
use metadata::quorum::migration::{Owner, finish_interrupted};

use super::format::bound_controller_address;
use crate::config::{self, BrokerConfig, NodeConfig};
use crate::migration::{MetadataDirectory, Stopped};
use crate::node::lock_directories;

#[derive(Debug, Args)]
pub(super) struct Migrate {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List what would block a move from Apache Kafka or behave differently. Exits with 1 if anything blocks it.
    ///
    /// It changes nothing, and Kafka may be running.
    Check(check::Check),
    /// Write a stopped controller's metadata to a file, for the import or export of every controller.
    ///
    /// The file holds the cluster's credentials.
    Save(Save),
    /// Replace a stopped controller's Apache Kafka metadata by Plimsoll's.
    ///
    /// `plimsoll server` does this by itself on a quorum's only controller.
    Import(transfer::Transfer),
    /// Replace a stopped controller's Plimsoll metadata by files that Apache Kafka starts from.
    Export(transfer::Transfer),
}

#[derive(Debug, Args)]
struct Save {
    /// The node's server.properties.
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
    /// The file to write, on a filesystem that has space.
    output: PathBuf,
}

impl Migrate {
    pub(super) fn run(self) -> anyhow::Result<()> {
        match self.command {
            Command::Check(check) => check.run(),
            Command::Save(save) => save.run(),
            Command::Import(transfer) => transfer.run(Owner::Plimsoll),
            Command::Export(transfer) => transfer.run(Owner::Kafka),
        }
    }
}

impl Save {
    fn run(self) -> anyhow::Result<()> {
        let node = stopped_controller(&self.config)?;
        finish_interrupted(&node.folder)?;
        let log = node.directory.read()?;
        log.store(&self.output)?;
        println!(
            "saved the {} metadata of controller {} in {}",
            log.owner(),
            log.node_id(),
            self.output.display()
        );
        Ok(())
    }
}

fn stopped_controller(properties: &Path) -> anyhow::Result<Stopped> {
    let config = BrokerConfig::read(&config::load(properties, &[])?)?;
    let node = NodeConfig::read(&config)?;
    if !node.is_controller {
        bail!(
            "process.roles has no controller. A broker needs no import or export: start the other program on it"
        );
    }
    let locks = lock_directories(&config, &node)?;
    // Releases up to 0.3.0 do not lock a directory that holds only metadata, so their port is the only sign of them.
    if let Some(address) = bound_controller_address(&node) {
        bail!("{address} is in use: stop the node first");
    }
    Ok(Stopped::new(MetadataDirectory::of(&config, &node), &locks)?)
}
