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
    /// Names its registration: a request with another one is stale.
    pub epoch: BrokerEpoch,
    /// Names its process.
    pub incarnation: Uuid,
    /// Where others reach it.
    pub endpoints: Vec<Endpoint>,
    /// The feature levels that it can run with.
    pub features: Vec<SupportedFeature>,
    /// Its failure domain.
    pub rack: Option<String>,
    /// Not ready to lead or to be in sync.
    pub fenced: bool,
    /// On its way out.
    pub in_controlled_shutdown: bool,
    /// Its log directories that work.
    pub directories: Vec<DirectoryId>,
    /// Its directories that take no new replicas; none known before it has told.
    pub cordoned: Option<Vec<DirectoryId>>,
}

impl BrokerImage {
    /// Alive and staying.
    #[must_use]
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Whether the broker is fenced because none of its directories accepts records. It serves no partition,
    /// but handles admin requests and tells producers the cause.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.directories == [DirectoryId::none_usable(self.id)]
    }

    /// Whether a replica in `directory` can be used: one that is not yet assigned is taken to be in a good
    /// one.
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
