//! A second server on the directories of a running node, as in another container on the same volumes.

use super::faults::{change_disk, effect};
use super::{World, within};
use crate::check::{Kind, report};
use crate::os::process::{self, KILLED, ProcessId};
use crate::os::{self, clock};
use crate::plan::NodeId;
use crate::programs;

const PROPERTIES: &str = "/etc/second.properties";
/// It has its own ports, so only the locks of the directories can stop it.
const BROKER_PORT: u16 = 9192;
const CONTROLLER_PORT: u16 = 9193;
const REFUSAL_MS_MAX: u64 = 30_000;

impl World {
    /// The process must fail without changing anything on the node's disks.
    pub(super) async fn start_second_process(&self, node: NodeId) -> Option<()> {
        self.read_log();
        effect(self.node(node, |node| node.process.is_some() && node.has_started))?;
        let text = self.properties(node, BROKER_PORT, CONTROLLER_PORT);
        os::with(|kernel| kernel.put_file(node, PROPERTIES, &text));
        let began_ms = clock::now_ms();
        let second = programs::server(node, PROPERTIES);
        self.node(node, |node| node.second_processes.push(second));
        let exit_code = within(REFUSAL_MS_MAX, process::ended(second)).await;
        os::with(|kernel| kernel.end_process(second, KILLED));

        // A node that is stopping gives up its locks, and one with a failed disk may.
        if self.health.borrow().is_undisturbed_since(node, began_ms) {
            let mut changed = self.disks(node);
            changed.retain(|_, disk| change_disk(*disk, |disk| disk.writers.contains(&second)));
            if exit_code != Some(1) || !changed.is_empty() {
                let changed = changed.keys();
                let detail = format!(
                    "a second process of node {node} exits with {exit_code:?}, and has changed {changed:?}"
                );
                report(Kind::SecondWriter, detail);
            }
        }
        Some(())
    }

    /// They end with the node's own process, so that none of them takes its place.
    pub(super) fn kill_second_processes(&self, node: NodeId) {
        for second in self.node(node, |node| node.second_processes.clone()) {
            os::with(|kernel| kernel.end_process(second, KILLED));
        }
    }

    pub(super) fn is_second_process(&self, node: NodeId, process: Option<ProcessId>) -> bool {
        let nodes = self.nodes.borrow();
        nodes.get(&node).zip(process).is_some_and(|(node, process)| node.second_processes.contains(&process))
    }
}
