//! `plimsoll migrate import` and `export`

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use clap::Args;
use metadata::quorum::migration::{
    Handover, Owner, SavedLog, admit_kafka, finish_interrupted, is_interrupted,
};
use wire::ids::BrokerId;

use super::stopped_controller;
use crate::api::controller::free_bytes;
use crate::cli::log_dirs::bytes;
use crate::migration::{
    self, Finding, MoveError, Room, Stopped, oldest_kafka, prepare_export, prepare_import,
};

/// The disk space that an export needs in addition to its data: one 4 KiB block for each of its two subdirectories,
/// and up to one more for rounding up each of its two files.
const EXPORT_OVERHEAD_BYTES: u64 = 16 << 10;

#[derive(Debug, Args)]
pub(super) struct Transfer {
    /// The node's server.properties.
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
    /// The files of `plimsoll migrate save`, one from each controller. A quorum's only controller needs none.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    from: Vec<PathBuf>,
    /// A controller whose disk is lost. The others must be a majority, and all get the same list.
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    without: Vec<i32>,
    /// Print what would be done, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

impl Transfer {
    pub(super) fn run(self, target: Owner) -> anyhow::Result<()> {
        let node = stopped_controller(&self.config)?;
        let quorum = &node.directory.quorum;
        if self.dry_run && is_interrupted(quorum) {
            println!("an interrupted import or export in {} would be completed first", quorum.display());
            return Ok(());
        }
        if !self.dry_run {
            finish_interrupted(&node.folder)?;
        }
        if node.directory.owner() == Some(target) {
            // The directory already holds the target's metadata. If the target is Kafka, an interrupted import may
            // still have left the lockout file that keeps Kafka from starting, so remove that file.
            if target == Owner::Kafka && !self.dry_run {
                admit_kafka(quorum).with_context(|| format!("cannot write {}", quorum.display()))?;
            }
            println!("{} holds {target}'s metadata already", quorum.display());
            return Ok(());
        }
        let mut handover = self.choose(&node)?;
        let findings = if target == Owner::Kafka {
            prepare_export(&mut handover)
        } else {
            prepare_import(&mut handover)
        };
        Finding::refuse_blockers(&findings)?;
        describe(&handover);
        findings.iter().for_each(|finding| println!("note: {finding}"));
        let kept = match target {
            Owner::Plimsoll => self.import(&node, &handover)?,
            Owner::Kafka => self.export(&node, &handover)?,
        };
        match kept {
            Some(kept) => {
                println!("{target} can start on this node. The old files are in {}", kept.display())
            }
            None => println!("dry run: nothing was changed"),
        }
        Ok(())
    }

    /// Chooses which controller's metadata log to convert, from the files of `plimsoll migrate save`. This node's
    /// current log is compared too, to detect an outdated file.
    fn choose(&self, node: &Stopped) -> anyhow::Result<Handover> {
        let mut logs = self.from.iter().map(|path| SavedLog::load(path)).collect::<Result<Vec<_>, _>>()?;
        let own_id = node.directory.node_id;
        ensure!(
            !self.without.contains(&own_id.0),
            "--without names this controller. Once the others run, format it anew: it then fetches their metadata"
        );
        logs.push(node.directory.read()?);
        Ok(Handover::choose(&logs, &self.without.iter().copied().map(BrokerId).collect())?)
    }

    fn import(&self, node: &Stopped, handover: &Handover) -> anyhow::Result<Option<PathBuf>> {
        if !self.dry_run {
            return Ok(Some(migration::import(node, handover)?));
        }
        let room = Room::plan(&node.directory, handover.footprint())?;
        println!(
            "needs {}; would free {} that hold no record",
            bytes(room.needed_bytes()),
            bytes(room.freed_bytes)
        );
        Ok(None)
    }

    fn export(&self, node: &Stopped, handover: &Handover) -> anyhow::Result<Option<PathBuf>> {
        let directory = &node.directory;
        let files = handover.kafka_files(&directory.static_voters.keys().copied().collect())?;
        println!("needs Apache Kafka {} or later", oldest_kafka(handover.image()));
        let log_dirs = directory.verified_log_dirs()?;
        let needed_bytes =
            files.iter().map(|(_, content)| content.len() as u64).sum::<u64>() + EXPORT_OVERHEAD_BYTES;
        let path = directory.quorum.clone();
        let free_bytes = free_bytes(&directory.quorum);
        let spare_bytes = log_dirs.iter().map(|log_dir| storage::ballast_bytes(log_dir, &path)).sum();
        ensure!(
            free_bytes.saturating_add(spare_bytes) >= needed_bytes,
            MoveError::NoRoom { path, needed_bytes, free_bytes, spare_bytes }
        );
        if self.dry_run {
            return Ok(None);
        }
        // Delete the ballast files (reserved disk space): Kafka does not use them, and may need the space.
        log_dirs.into_iter().try_for_each(storage::remove_ballast)?;
        // Ignore errors: the controller's reserve file usually does not exist, and Kafka ignores a leftover one.
        let _ = std::fs::remove_file(directory.quorum.join(crate::api::controller::RESERVE_FILE));
        Ok(Some(Handover::export(&node.folder, &files)?))
    }
}

fn describe(handover: &Handover) {
    let image = handover.image();
    let id = handover.id();
    let partitions: usize = image.topics().map(|topic| topic.partitions.len()).sum();
    let voters: Vec<_> = handover.voters().keys().map(ToString::to_string).collect();
    println!(
        "using the log of controller {}: offset {}, epoch {}, voters {}",
        handover.source(),
        id.end,
        id.epoch,
        voters.join(", ")
    );
    println!(
        "topics: {}, partitions: {partitions}, ACLs: {}, SCRAM credentials: {}",
        image.topics().count(),
        image.access().rules.len(),
        image.access().credentials.len()
    );
}
