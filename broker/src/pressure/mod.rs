//! Handles log directories that are filling up: forecasts when they will be full, tracks their disk watermarks, and
//! takes the actions that an operator has enabled.
//!
//! The modules `trend`, `watermarks`, `inodes`, `throttle`, `relief`, `moves::{plan, reservations}` and `advice` make
//! decisions and do no I/O. The remaining modules gather the inputs and carry out those decisions.

pub(crate) mod advice;
mod catch_up;
mod current_space;
mod deletable;
mod early_deletion;
mod inodes;
mod monitor;
mod moves;
mod produce;
mod publish;
mod relief;
pub(crate) mod report;
mod throttle;
mod trend;
mod watermarks;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use metadata::MetadataImage;
use parking_lot::Mutex;
use storage::LogManager;
use tokio::sync::{Notify, watch};
use wire::ids::{BrokerId, DirectoryId};

use crate::config::PressureConfig;
use crate::lifecycle::{Controllers, Lifecycle, Metadata};
use crate::replica::ReplicaManager;
use crate::tiering::Tiering;
use report::{DirectoryPressure, PressureReport};
use throttle::ProducerThrottle;

/// Monitors the disk usage of a broker's log directories, and acts when they fill up.
#[derive(Debug)]
pub(crate) struct Pressure {
    node_id: BrokerId,
    /// `inter.broker.listener.name`.
    listener: String,
    metadata: watch::Receiver<Metadata>,
    controllers: Arc<Controllers>,
    logs: Arc<LogManager>,
    replicas: Arc<ReplicaManager>,
    tiering: Option<Arc<Tiering>>,
    /// The settings in effect; `None` until the dynamic configs have been loaded.
    config: Mutex<Option<Arc<PressureConfig>>>,
    /// Starts the monitor.
    configured: Notify,
    directories: watch::Sender<Vec<DirectoryPressure>>,
    throttle: Mutex<ProducerThrottle>,
    reliefs: Mutex<HashMap<DirectoryId, relief::ReliefTracker>>,
    pub(crate) counters: Counters,
}

/// Counts the actions taken against disk pressure since start-up.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) throttled_requests: AtomicU64,
    pub(crate) completed_moves: AtomicU64,
    pub(crate) cancelled_moves: AtomicU64,
    pub(crate) deleted_bytes: AtomicU64,
}

impl Pressure {
    pub(crate) fn new(
        listener: String,
        lifecycle: &Lifecycle,
        logs: Arc<LogManager>,
        replicas: Arc<ReplicaManager>,
        tiering: Option<Arc<Tiering>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node_id: replicas.node_id(),
            listener,
            metadata: lifecycle.metadata(),
            controllers: lifecycle.controllers(),
            logs,
            replicas,
            tiering,
            config: Mutex::default(),
            configured: Notify::new(),
            directories: watch::Sender::default(),
            throttle: Mutex::default(),
            reliefs: Mutex::default(),
            counters: Counters::default(),
        })
    }

    /// Runs the disk pressure loops until the future is dropped. They run concurrently, so that an unreachable
    /// controller or a slow disk delays only the loop that waits for it.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::join!(self.monitor(), self.publish_levels(), self.move_replicas(), self.delete_early());
    }

    /// Applies new settings. Nothing is measured or done before the first call.
    pub(crate) fn configure(&self, config: PressureConfig) {
        self.logs.limit_relocations(config.alter_log_dirs_bytes_per_second.unsigned_abs());
        *self.config.lock() = Some(Arc::new(config));
        self.configured.notify_one();
    }

    /// Returns a report with the latest disk usage measurements of each log directory.
    pub(crate) fn report(&self) -> PressureReport {
        let directories = self.directories.borrow().clone();
        PressureReport {
            directories,
            is_return_held: self.logs.is_return_held(),
            ..PressureReport::default()
        }
    }

    fn config(&self) -> Option<Arc<PressureConfig>> {
        self.config.lock().clone()
    }

    fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.metadata.borrow().image)
    }
}
