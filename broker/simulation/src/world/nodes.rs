//! The nodes' machines, files and processes.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use tokio::task::spawn_local;
use uuid::Uuid;

use super::{ADMIN, BROKER_PORT, CLIENTS, CONTROLLER_PORT, OBSERVER, World, address, within};
use crate::check::{Kind, report};
use crate::os::disk::{Behavior, Disk};
use crate::os::process::{self, KILLED, ProcessId};
use crate::os::{self, DiskId, clock};
use crate::plan::{NodeId, Quorum};
use crate::random::Random;
use crate::{network, programs};

pub(super) const CLUSTER_ID: &str = "c2ltdWxhdGlvbi1vZi1pdA";
pub(super) const STORE: &str = "store";
/// The log directory on each disk.
pub(super) const DATA: &str = "data";
/// As Kubernetes does, a node that has not stopped by then is killed.
const STOP_MS_MAX: u64 = 30_000;

#[derive(Default)]
pub(super) struct Node {
    pub(super) process: Option<ProcessId>,
    /// Whether `process` has finished its start.
    pub(super) has_started: bool,
    /// The other servers that were ever started on its directories.
    pub(super) second_processes: Vec<ProcessId>,
    /// How often a producer has sent it several batches at once.
    pub(super) pipelines: u64,
    /// How many events keep it from running.
    holds: usize,
    /// The mounts in `log.dirs`.
    pub(super) log_mounts: Vec<String>,
    /// When it was taken, and the disks by their mounts.
    pub(super) snapshot: Option<(u64, BTreeMap<String, Disk>)>,
    /// A disk that a disaster has replaced.
    pub(super) old_disk: Option<DiskId>,
    pub(super) is_reconfigured: bool,
    /// Whether it has a new disk that is not formatted yet.
    pub(super) awaits_format: bool,
    /// Whether its process has registered as a broker. Until then, a session under its id is an earlier process's.
    pub(super) is_registered: bool,
    pub(super) is_retired: bool,
}

/// Keeps a node from starting until it is dropped.
pub(super) struct Hold(&'static World, NodeId);

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.node(self.1, |node| node.holds -= 1);
    }
}

impl World {
    pub(super) fn node<T>(&self, id: NodeId, work: impl FnOnce(&mut Node) -> T) -> T {
        self.changed.notify_waiters();
        work(self.nodes.borrow_mut().entry(id).or_default())
    }

    pub(super) fn process(&self, id: NodeId) -> Option<ProcessId> {
        self.nodes.borrow().get(&id)?.process
    }

    pub(super) fn is_controller(&self, id: NodeId) -> bool {
        id <= self.plan.cluster.controllers
    }

    /// The mount of the node's metadata, unless that is in its first log directory.
    pub(super) fn metadata_mount(&self, id: NodeId) -> Option<String> {
        let is_shared = self.plan.cluster.shares_metadata_disk && self.plan.cluster.brokers.contains(&id);
        if self.is_controller(id) && !is_shared { Some(format!("metadata{id}")) } else { None }
    }

    /// The mounts of the log directories in use that hold no metadata.
    pub(super) fn plain_log_mounts(&self, id: NodeId) -> Vec<String> {
        let has_metadata = self.is_controller(id) && self.metadata_mount(id).is_none();
        self.node(id, |node| node.log_mounts.iter().skip(has_metadata.into()).cloned().collect())
    }

    /// The node's own disks, by their mounts.
    pub(super) fn disks(&self, id: NodeId) -> BTreeMap<String, DiskId> {
        let mut mounts = os::with(|kernel| kernel.machines[id].mounts.clone());
        mounts.retain(|mount, _| !mount.is_empty() && mount != STORE);
        mounts
    }

    pub(super) fn disk(&self, id: NodeId, mount: &str) -> DiskId {
        os::with(|kernel| kernel.machines[id].mounts[mount])
    }

    /// Mounts an empty disk, in place of any other.
    pub(super) fn mount_new_disk(&self, id: NodeId, mount: &str) {
        let cluster = &self.plan.cluster;
        let mut disk = Disk::new(cluster.disk_mib << 20, cluster.disk_inodes);
        disk.behavior = Behavior {
            delayed_percent: cluster.disk_delayed_percent,
            delay_ms_max: cluster.disk_delay_ms_max,
            ..Behavior::default()
        };
        os::with(|kernel| {
            let disk = kernel.add_disk(disk);
            kernel.machines[id].mounts.insert(mount.to_owned(), disk);
        });
    }

    /// Sets up the machines and the network, and starts the nodes.
    pub(super) async fn build(&'static self) {
        let cluster = &self.plan.cluster;
        let machines = Vec::from_iter([ADMIN].into_iter().chain(cluster.nodes()));
        let hosts = Vec::from_iter(machines.iter().chain(&[CLIENTS, OBSERVER]).map(|host| address(*host)));
        network::start(&hosts, cluster.latency_ms_max, Random::new(self.draw(Random::next)));
        for machine in machines {
            os::with(|kernel| {
                kernel.add_machine(address(machine), cluster.processors, cluster.open_files_max)
            });
        }
        self.mount_new_disk(ADMIN, STORE);
        let store = self.disk(ADMIN, STORE);
        for id in cluster.nodes() {
            os::with(|kernel| kernel.machines[id].mounts.insert(STORE.to_owned(), store));
            let log_dirs = if cluster.brokers.contains(&id) { cluster.log_dirs } else { 0 };
            let log_mounts = Vec::from_iter((0..log_dirs).map(|number| format!("disk{id}-{number}")));
            log_mounts
                .iter()
                .chain(&self.metadata_mount(id))
                .for_each(|mount| self.mount_new_disk(id, mount));
            self.node(id, |node| node.log_mounts = log_mounts);
            self.boot(id);
            self.write_properties(id);
            let formatted = self.format(id, cluster.quorum, "").await;
            assert!(formatted, "the plan's settings are not valid");
            for port in [BROKER_PORT, CONTROLLER_PORT] {
                tokio::spawn(network::serve_port(id, (address(id), port).into()));
            }
        }
        cluster.nodes().into_iter().for_each(|id| drop(spawn_local(self.supervise(id))));
    }

    pub(super) fn boot(&self, id: NodeId) {
        let boot_id = self.draw(Random::next).to_string();
        os::with(|kernel| kernel.put_file(id, "/proc/sys/kernel/random/boot_id", &boot_id));
    }

    pub(super) fn write_properties(&self, id: NodeId) {
        let text = self.properties(id, BROKER_PORT, CONTROLLER_PORT);
        os::with(|kernel| kernel.put_file(id, programs::PROPERTIES, &text));
    }

    /// The text of the properties of a node that listens on these ports.
    pub(super) fn properties(&self, id: NodeId, broker_port: u16, controller_port: u16) -> String {
        let cluster = &self.plan.cluster;
        let mut settings = cluster.settings.clone();
        let mut set = |key: &str, value: String| drop(settings.insert(key.to_owned(), value));
        let roles = [
            (cluster.brokers.contains(&id), "broker", "PLAINTEXT", broker_port),
            (self.is_controller(id), "controller", "CONTROLLER", controller_port),
        ];
        let roles = roles.iter().filter(|(has_role, ..)| *has_role);
        set("node.id", id.to_string());
        set("broker.rack", format!("rack{id}"));
        set("process.roles", list(roles.clone().map(|(_, role, ..)| role.to_string())));
        set("listeners", list(roles.map(|(.., name, port)| format!("{name}://{}:{port}", address(id)))));
        set("controller.listener.names", "CONTROLLER".to_owned());
        let mut mounts = self.node(id, |node| node.log_mounts.clone());
        match self.metadata_mount(id) {
            Some(mount) if mounts.is_empty() => mounts.push(mount),
            Some(mount) => set("metadata.log.dir", format!("/{mount}/{DATA}")),
            None => {}
        }
        set("log.dirs", list(mounts.iter().map(|mount| format!("/{mount}/{DATA}"))));
        let controllers = 1..=cluster.controllers;
        let endpoint = |controller| format!("{}:{CONTROLLER_PORT}", address(controller));
        if cluster.quorum == Quorum::Static {
            set(
                "controller.quorum.voters",
                list(controllers.map(|voter| format!("{voter}@{}", endpoint(voter)))),
            );
        } else {
            let knows_few = cluster.quorum == Quorum::Grown && self.is_controller(id) && id > 1;
            let known = controllers.filter(|controller| !knows_few || [1, id].contains(controller));
            set("controller.quorum.bootstrap.servers", list(known.map(endpoint)));
        }
        if cluster.is_tiered {
            set("remote.log.storage.system.enable", "true".to_owned());
            set("remote.log.storage.url", format!("/{STORE}"));
        }
        let mut text = String::new();
        settings.iter().for_each(|(key, value)| _ = writeln!(text, "{key}={value}"));
        text
    }

    pub(super) async fn format(&self, id: NodeId, quorum: Quorum, options: &str) -> bool {
        let cluster = &self.plan.cluster;
        let voter = |voter: NodeId| {
            let directory = wire::ids::uuid_to_string(Uuid::from_u128(0x1000 + voter as u128));
            format!("{voter}@{}:{CONTROLLER_PORT}:{directory}", address(voter))
        };
        let voters = match quorum {
            _ if !self.is_controller(id) => String::new(),
            Quorum::Static => String::new(),
            Quorum::Dynamic => {
                format!("--initial-controllers {}", list((1..=cluster.controllers).map(voter)))
            }
            Quorum::Grown if id == 1 => "--standalone".to_owned(),
            Quorum::Grown => "--no-initial-controllers".to_owned(),
        };
        let features =
            cluster.features.iter().fold(String::new(), |all, feature| all + " --feature " + feature);
        self.run(
            id,
            &format!("format -c {} -t {CLUSTER_ID} {voters} {features} {options}", programs::PROPERTIES),
        )
        .await
        .is_ok()
    }

    /// Runs the node whenever no event holds it, as systemd would.
    async fn supervise(&'static self, id: NodeId) {
        loop {
            self.until(|| {
                self.nodes.borrow().get(&id).is_some_and(|node| node.holds == 0 && !node.is_retired)
            })
            .await;
            let process = programs::server(id, programs::PROPERTIES);
            self.node(id, |node| (node.process, node.has_started) = (Some(process), false));
            let percent = self.plan.cluster.interrupted_start_percent;
            if percent > 0 && self.plan.cluster.brokers.contains(&id) && self.draw(|it| it.percent(percent)) {
                spawn_local(self.interrupt_start(id, process));
            }
            let exit_code = process::ended(process).await;
            self.kill_second_processes(id);
            // Its last lines are judged before its exit counts as a fault.
            self.read_log();
            if self.node(id, |node| node.process.take().is_some() && node.holds == 0) {
                tracing::info!("node {id} has exited with {exit_code}");
                if self.health.borrow().is_undisturbed_since(id, clock::now_ms().saturating_sub(5000)) {
                    report(Kind::Exit, format!("node {id} has exited with {exit_code}"));
                }
                let _exit = self.disturb(&[id]);
                clock::sleep(3000).await;
            }
        }
    }

    /// Stops a broker before it has registered. This is no disturbance, because it must not add to what may be lost.
    async fn interrupt_start(&'static self, id: NodeId, process: ProcessId) {
        clock::sleep(self.draw(|random| random.magnitude(1, 2000))).await;
        self.read_log();
        if self.node(id, |node| node.process == Some(process) && !node.is_registered) {
            self.stop(id).await;
        }
    }

    pub(super) fn kill(&'static self, id: NodeId) -> Hold {
        let process = self.node(id, |node| {
            node.holds += 1;
            node.process.take()
        });
        if let Some(process) = process {
            os::with(|kernel| kernel.end_process(process, KILLED));
        }
        self.kill_second_processes(id);
        Hold(self, id)
    }

    pub(super) async fn stop(&'static self, id: NodeId) -> Hold {
        self.node(id, |node| node.holds += 1);
        let _hold = Hold(self, id);
        if let Some(process) = self.process(id) {
            os::with(|kernel| kernel.ask_to_stop(process));
            within(STOP_MS_MAX, process::ended(process)).await;
        }
        self.kill(id)
    }
}

pub(super) fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(",")
}
