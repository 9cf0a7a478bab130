//! `system-tests up` and `system-tests chaos`

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;

use super::TargetName;
use super::run::cast;
use crate::chaos;
use crate::cluster::{Cluster, MIB, RunFolder};
use crate::step::Script;
use crate::view::View;
use crate::wait::{self, Probe};

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The number of nodes.
    #[arg(long, default_value_t = 3)]
    nodes: u8,
    /// The number of log directories per node.
    #[arg(long, default_value_t = 2)]
    directories: usize,
    /// The size of each directory in MiB.
    #[arg(long, default_value_t = 256)]
    directory_mib: u64,
    /// The brokers to run.
    #[arg(long, value_enum, default_value = "plimsoll")]
    target: TargetName,
}

#[derive(Debug, Args)]
pub(super) struct ChaosArguments {
    #[command(flatten)]
    cluster: Arguments,
    /// The file in which to save the steps, for `system-tests soak --steps`.
    #[arg(long, default_value = "steps.json")]
    steps: PathBuf,
}

impl Arguments {
    fn start(&self) -> anyhow::Result<(Cluster, Script, RunFolder)> {
        let cast = cast(self.target, &View::new())?;
        let folder = RunFolder::create().context("creating the run's directory")?;
        let script = Script {
            nodes: self.nodes,
            directories: self.directories,
            directory_bytes: self.directory_mib * MIB,
            links: false,
            steps: Vec::new(),
        };
        Ok((Cluster::start(folder.path(), &script.layout(), &cast)?, script, folder))
    }

    /// Leaves a cluster running until Ctrl-C.
    pub(super) fn run(&self) -> anyhow::Result<bool> {
        let (mut cluster, _, _folder) = self.start()?;
        println!("bootstrap.servers={}", cluster.bootstrap());
        for node in cluster.nodes() {
            let process = node.process_id().unwrap_or_default();
            println!("node {}: {}, process {process}, {}", node.id, node.address, node.log_path().display());
            node.directories.iter().for_each(|disk| println!("    {}", disk.path().display()));
        }
        println!("Ctrl-C takes it down");
        let ended = wait::until(Duration::MAX, || {
            let ended = cluster.nodes_mut().iter_mut().find_map(|node| Some((node.id, node.ended()?)));
            Ok(ended.map_or_else(|| Probe::NotYet(String::new()), Probe::Ready))
        });
        if let Ok((id, status)) = ended {
            println!("node {id} has ended: {status}");
        }
        Ok(ended.is_err())
    }
}

impl ChaosArguments {
    /// Hands a loaded cluster to the person at the terminal.
    pub(super) fn run(&self) -> anyhow::Result<bool> {
        let (mut cluster, script, _folder) = self.cluster.start()?;
        chaos::run(&mut cluster, script, &self.steps)?;
        println!("replay it with `system-tests soak --steps {}`", self.steps.display());
        Ok(true)
    }
}
