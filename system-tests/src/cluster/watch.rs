//! Threads that sample a cluster for the report and the live view.

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use super::{Node, metrics};
use crate::clients::operator::Operator;
use crate::cluster::backend::Volume;
use crate::report::Recorder;

const DISK_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between metrics scrapes. Each scrape costs a debug-build broker tens of milliseconds of CPU time.
const METRICS_INTERVAL: Duration = Duration::from_secs(1);
const LEADER_INTERVAL: Duration = Duration::from_millis(500);

/// Background threads that sample disk usage, metrics and partition leaders until this is dropped.
#[derive(Debug)]
pub(super) struct Watch {
    stop: Arc<AtomicBool>,
    disks: Option<JoinHandle<()>>,
}

impl Watch {
    pub(super) fn start(nodes: &[Node], operator: Operator, recorder: &Arc<Recorder>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let disks: Vec<_> = nodes
            .iter()
            .flat_map(|node| {
                let disks = node.directories.iter().chain([&node.metadata]);
                disks.map(move |disk| (format!("{}/{}", node.id, disk.name), disk.volume()))
            })
            .collect();
        let stopped = Arc::clone(&stop);
        let recording = Arc::clone(recorder);
        let disks = std::thread::spawn(move || watch_disks(&disks, &stopped, &recording));
        let stopped = Arc::clone(&stop);
        let recording = Arc::clone(recorder);
        // Detach the thread that polls partition leaders, because joining it on drop could block on a hung broker. It
        // does not access the disks, so it can safely outlive them.
        std::thread::spawn(move || watch_leaders(&operator, &stopped, &recording));
        for node in nodes {
            let stopped = Arc::clone(&stop);
            let recording = Arc::clone(recorder);
            let disks = node.directories.iter();
            let names = disks.map(|disk| (disk.path().to_owned(), format!("{}/{}", node.id, disk.name)));
            let address = node.address.ip();
            let names = names.collect();
            let id = node.id;
            std::thread::spawn(move || watch_metrics(id, address, &names, &stopped, &recording));
        }
        Self { stop, disks: Some(disks) }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(disks) = self.disks.take() {
            let _ = disks.join();
        }
    }
}

fn watch_disks(disks: &[(String, Arc<dyn Volume>)], stopped: &AtomicBool, recorder: &Recorder) {
    while !stopped.load(Ordering::Relaxed) {
        for (name, disk) in disks {
            if let Ok(usage) = disk.usage() {
                recorder.disk(name, usage.used_bytes, usage.size_bytes);
            }
        }
        recorder.show_rate();
        std::thread::sleep(DISK_INTERVAL);
    }
}

fn watch_leaders(operator: &Operator, stopped: &AtomicBool, recorder: &Recorder) {
    while !stopped.load(Ordering::Relaxed) {
        if let Ok(leaders) = operator.leaders() {
            recorder.leaders(&leaders);
        }
        std::thread::sleep(LEADER_INTERVAL);
    }
}

fn watch_metrics(
    node: i32,
    broker: IpAddr,
    names: &HashMap<PathBuf, String>,
    stopped: &AtomicBool,
    recorder: &Recorder,
) {
    while !stopped.load(Ordering::Relaxed) {
        if let Ok(metrics) = metrics::scrape(broker) {
            for (path, state) in metrics::directory_states(&metrics) {
                if let Some(name) = names.get(&path) {
                    recorder.state(name, &state);
                }
            }
            for (path, bytes) in metrics::ballast_sizes(&metrics) {
                if let Some(name) = names.get(&path) {
                    recorder.ballast(name, bytes);
                }
            }
            recorder.metrics(node, metrics);
        }
        std::thread::sleep(METRICS_INTERVAL);
    }
}
