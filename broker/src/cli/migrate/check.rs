//! `plimsoll migrate check`

use std::path::PathBuf;

use clap::Args;
use metadata::quorum::migration::{Handover, Owner};
use serde_json::json;
use storage::MetaProperties;

use crate::cli::log_dirs::bytes;
use crate::config::{self, BrokerConfig, NodeConfig, log_dirs};
use crate::migration::{Finding, MetadataDirectory, MoveError, Room};

#[derive(Debug, Args)]
pub(super) struct Check {
    /// The node's server.properties.
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

impl Check {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let reviewed = config::review(&self.config)?.into_iter();
        let mut findings: Vec<_> =
            reviewed.map(|it| Finding { subject: it.key, blocks: it.blocks, message: it.message }).collect();
        match config::load(&self.config, &[]).ok().and_then(|properties| BrokerConfig::read(&properties).ok())
        {
            Some(config) => findings.extend(in_directories(&config)),
            None => findings
                .push(Finding::note("log.dirs", "not checked, because the configuration is not valid")),
        }
        findings.sort_by_key(|finding| !finding.blocks);
        let blockers = findings.iter().filter(|finding| finding.blocks).count();
        if self.json {
            println!("{:#}", json!({"blockers": blockers, "findings": findings}));
        } else {
            for finding in &findings {
                println!("{}: {finding}", if finding.blocks { "error" } else { "note" });
            }
            println!("errors: {blockers}, notes: {}", findings.len() - blockers);
        }
        anyhow::ensure!(blockers == 0, "this node cannot move to Plimsoll as it is");
        Ok(())
    }
}

fn in_directories(config: &BrokerConfig) -> Vec<Finding> {
    let unreadable =
        |path: &PathBuf| MetaProperties::read(path).err().map(|error| Finding::blocker("log.dirs", error));
    let mut findings: Vec<_> = log_dirs(config).iter().filter_map(unreadable).collect();
    if let (Ok(node), true) = (NodeConfig::read(config), findings.is_empty()) {
        let found = in_metadata(&MetadataDirectory::of(config, &node), node.is_controller);
        // Unreadable metadata blocks the migration only on a controller, because a broker's copy is not imported.
        let unchecked =
            |error: MoveError| Finding { blocks: node.is_controller, ..Finding::note("metadata", error) };
        findings.extend(found.unwrap_or_else(|error| vec![unchecked(error)]));
    }
    findings
}

fn in_metadata(directory: &MetadataDirectory, is_controller: bool) -> Result<Vec<Finding>, MoveError> {
    if directory.owner() == Some(Owner::Plimsoll) {
        return Ok(vec![Finding::note("metadata", "it is Plimsoll's already")]);
    }
    let log = directory.read()?;
    let mut findings = Finding::in_kafka_metadata(&log.image());
    if !is_controller {
        return Ok(findings);
    }
    if !log.voters().keys().eq([&log.node_id()]) {
        let message =
            "there are other controllers: stop all, and run `plimsoll migrate save` and `import` on each";
        findings.push(Finding::note("quorum", message));
    }
    match Room::plan(directory, Handover::footprint_of(&log)) {
        Ok(room) if room.freed_bytes > 0 => {
            let freed = bytes(room.freed_bytes);
            findings.push(Finding::note(
                "space",
                format!("the disk is full; an import frees {freed} that hold no record"),
            ));
        }
        Ok(_) => {}
        Err(error) => findings.push(Finding::blocker("space", error)),
    }
    Ok(findings)
}
