//! `system-tests up`

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, value_parser};
use signal_hook::consts::SIGUSR1;

use super::TargetName;
use super::run::cast;
use crate::cluster::{Cluster, DIRECTORIES_MAX, Features, Layout, MIB, NODES_MAX, Node, RunFolder};
use crate::plan::{ClusterShape, Plan};
use crate::report::view::View;
use crate::wait;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The number of nodes.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=i64::from(NODES_MAX)))]
    nodes: u8,
    /// The number of log directories per node.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u8).range(1..=i64::from(DIRECTORIES_MAX)))]
    directories: u8,
    /// The size of each directory in MiB.
    #[arg(long, default_value_t = 256, value_parser = value_parser!(u64).range(1..=1 << 20))]
    directory_mib: u64,
    /// The brokers to run.
    #[arg(long, value_enum, default_value = "plimsoll")]
    pub(super) target: TargetName,
}

impl Arguments {
    pub(super) fn shape(&self) -> ClusterShape {
        ClusterShape {
            nodes: self.nodes,
            directories: self.directories.into(),
            directory_bytes: self.directory_mib * MIB,
            ..ClusterShape::default()
        }
    }

    /// Leaves a cluster running until Ctrl-C.
    pub(super) fn run(&self) -> anyhow::Result<bool> {
        let restart = Arc::new(AtomicBool::new(false));
        signal_hook::flag::register(SIGUSR1, Arc::clone(&restart))?;
        let cast = cast(self.target, &View::new())?;
        let folder = RunFolder::create().context("creating the run's directory")?;
        let layout = Layout { power_loss: true, ..Plan::new("up", self.shape()).layout() };
        let features = Features { control_sockets: true, ..Features::default() };
        let mut cluster = Cluster::start_with(folder.path(), &layout, &cast, features)?;
        println!("bootstrap.servers={}", cluster.bootstrap());
        for node in cluster.nodes() {
            describe(node);
            node.disks().for_each(|disk| println!("    {}", disk.path().display()));
        }
        let hint = format!("`kill -USR1 {}` starts the nodes that are down", std::process::id());
        println!("`quotafs` changes the disks, and {hint}");
        println!("Ctrl-C takes it down");
        let mut down = BTreeSet::new();
        while !wait::is_interrupted() {
            let is_restart = restart.swap(false, Ordering::Relaxed);
            for node in cluster.nodes_mut() {
                if let Some(status) = node.ended().filter(|_| down.insert(node.id)) {
                    println!("node {} has ended ({status}); {hint}", node.id);
                }
                if is_restart && down.contains(&node.id) {
                    match node.start() {
                        Ok(()) => {
                            down.remove(&node.id);
                            describe(node);
                        }
                        Err(error) => eprintln!("error: {error:#}"),
                    }
                }
            }
            wait::pause(POLL_INTERVAL);
        }
        Ok(true)
    }
}

fn describe(node: &Node) {
    let process = node.process_id().unwrap_or_default();
    println!("node {}: {}, process {process}, {}", node.id, node.address, node.log_path().display());
}
