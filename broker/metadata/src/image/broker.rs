//! One broker's registration.

use uuid::Uuid;
use wire::ids::{BrokerEpoch, BrokerId, DirectoryId};
use wire::records::metadata::{
    BrokerRegistrationChangeRecord, Endpoint, RegisterBrokerRecord, SupportedFeature,
};

/// A registered broker.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerImage {
    /// Its `node.id`.
    pub id: BrokerId,
    /// The broker epoch. A request with a different one is stale.
    pub epoch: BrokerEpoch,
    /// The id of the broker's current process.
    pub incarnation: Uuid,
    /// Its advertised listeners.
    pub endpoints: Vec<Endpoint>,
    /// The feature levels that it can run with.
    pub features: Vec<SupportedFeature>,
    /// Its `broker.rack`.
    pub rack: Option<String>,
    /// Whether the broker is fenced. A fenced broker cannot lead a partition or join an ISR.
    pub fenced: bool,
    /// Whether it has started a controlled shutdown.
    pub in_controlled_shutdown: bool,
    /// Its online log directories.
    pub directories: Vec<DirectoryId>,
    /// The directories that accept no new replicas; `None` until the broker has reported them.
    pub cordoned: Option<Vec<DirectoryId>>,
}

impl BrokerImage {
    /// Whether the broker is neither fenced nor in controlled shutdown.
    #[must_use]
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Whether the broker is fenced because all its directories have failed, stalled or been detached. It serves no
    /// partition, but handles admin requests and tells producers the cause. A saturated directory does not count.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.directories == [DirectoryId::none_usable(self.id)]
    }

    /// Whether `directory` is online. An unassigned replica is assumed to be in an online directory.
    #[must_use]
    pub fn has_directory(&self, directory: DirectoryId) -> bool {
        match directory {
            DirectoryId::UNASSIGNED | DirectoryId::MIGRATING => true,
            DirectoryId::LOST => false,
            directory => self.directories.is_empty() || self.directories.contains(&directory),
        }
    }

    pub(super) fn apply(&mut self, change: BrokerRegistrationChangeRecord) {
        match change.fenced {
            0 => {}
            fenced => self.fenced = fenced > 0,
        }
        self.in_controlled_shutdown |= change.in_controlled_shutdown > 0;
        if !change.log_dirs.is_empty() {
            self.directories = change.log_dirs;
        }
        if change.cordoned_log_dirs.is_some() {
            self.cordoned = change.cordoned_log_dirs;
        }
    }
}

impl From<RegisterBrokerRecord> for BrokerImage {
    fn from(record: RegisterBrokerRecord) -> Self {
        Self {
            id: record.broker_id,
            epoch: record.broker_epoch,
            incarnation: record.incarnation_id,
            endpoints: record.end_points,
            features: record.features,
            rack: record.rack,
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            directories: record.log_dirs,
            cordoned: record.cordoned_log_dirs,
        }
    }
}

impl From<&BrokerImage> for RegisterBrokerRecord {
    fn from(broker: &BrokerImage) -> Self {
        let broker = broker.clone();
        Self {
            broker_id: broker.id,
            is_migrating_zk_broker: false,
            incarnation_id: broker.incarnation,
            broker_epoch: broker.epoch,
            end_points: broker.endpoints,
            features: broker.features,
            rack: broker.rack,
            fenced: broker.fenced,
            in_controlled_shutdown: broker.in_controlled_shutdown,
            log_dirs: broker.directories,
            cordoned_log_dirs: broker.cordoned,
        }
    }
}
