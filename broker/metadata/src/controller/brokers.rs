//! Broker registration, heartbeats, controlled shutdown and fencing.

use std::collections::HashSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest, UnregisterBrokerRequest,
};
use wire::ids::{BrokerEpoch, BrokerId, DirectoryId, Offset, TopicId};
use wire::records::metadata::{
    BrokerRegistrationChangeRecord, Endpoint, RegisterBrokerRecord, SupportedFeature, UnregisterBrokerRecord,
};

use wire::records::schema::{Field, Layout};

use super::draft::{ApiError, Draft};
use super::eligibility::Loss;
use super::incarnation::have_same_lock;
use super::partition::Election;
use crate::features::{CORDON_LEVEL, METADATA_VERSION};
use crate::image::{BrokerImage, ConfigResource, PartitionImage, TopicImage};

/// Directory ids below this value are reserved for special states such as UNASSIGNED and LOST (KIP-858).
const RESERVED_DIRECTORY_IDS: u128 = 100;

/// Registers a new broker process, or amends the registration of a running broker. An amendment keeps the broker
/// epoch, and can restore directories that the broker had reported as offline.
///
/// # Errors
/// When the registration is invalid, or another process with this id has an active session.
pub fn register(draft: &mut Draft<'_>, request: BrokerRegistrationRequest) -> Result<BrokerEpoch, ApiError> {
    let id = BrokerId(request.broker_id.0);
    let directories: Vec<DirectoryId> = request.log_dirs.iter().copied().map(DirectoryId).collect();
    let registered = draft.image().broker(id).cloned();
    let same_incarnation =
        registered.as_ref().filter(|broker| broker.incarnation == request.incarnation_id).cloned();

    if request.is_migrating_zk_broker {
        return Err(ApiError::new(
            ResponseError::BrokerIdNotRegistered,
            "brokers cannot migrate from ZooKeeper",
        ));
    }
    if let (Some(broker), None) = (&registered, &same_incarnation) {
        // Let the new process register before the old session expires if the old process has certainly exited. There
        // are two proofs: the new process reports the old broker epoch, which is saved to disk only at shutdown, or
        // it holds the file lock that the old process held.
        let has_exited = broker.epoch.0 == request.previous_broker_epoch
            || have_same_lock(broker.incarnation, request.incarnation_id);
        if draft.sessions.is_alive(id, draft.now) && !has_exited {
            let message = format!("another broker with id {id} has an active session");
            return Err(ApiError::new(ResponseError::DuplicateBrokerRegistration, message));
        }
    }
    check_directories(draft, id, &directories)?;
    check_features(draft, &request)?;

    let epoch = same_incarnation.as_ref().map_or(BrokerEpoch(draft.next_offset().0), |broker| broker.epoch);
    let is_new = same_incarnation.is_none();
    let previous_epoch = BrokerEpoch(request.previous_broker_epoch);
    let record = RegisterBrokerRecord {
        broker_id: id,
        incarnation_id: request.incarnation_id,
        broker_epoch: epoch,
        end_points: request.listeners.into_iter().map(endpoint).collect(),
        features: request.features.into_iter().map(feature).collect(),
        rack: request.rack.map(|rack| rack.to_string()),
        fenced: same_incarnation.as_ref().is_none_or(|broker| broker.fenced),
        in_controlled_shutdown: same_incarnation.as_ref().is_some_and(|broker| broker.in_controlled_shutdown),
        log_dirs: directories,
        cordoned_log_dirs: same_incarnation.and_then(|broker| broker.cordoned),
        ..Default::default()
    };
    // If a commit takes longer than the broker waits, a retry that needed another one would time out too.
    if registered != Some(BrokerImage::from(record.clone())) {
        draft.push(record);
    }

    if is_new {
        // A broker reports its previous epoch only after a clean shutdown. After an unclean one, its replicas may
        // have lost unsynced records, so they are removed from the ELR as well as the ISR.
        let is_clean = registered.is_some_and(|broker| broker.epoch == previous_epoch);
        draft.sessions.end(id);
        draft.sessions.record_heartbeat(id, Offset(-1), draft.now);
        draft.leave_partitions(id, (!is_clean).then_some(Loss::Unsynced(id)));
        draft.sessions.inherited_isrs.note_new_process(id);
    } else {
        draft.elect_for_leaderless(id);
    }
    Ok(epoch)
}

fn endpoint(listener: kafka_protocol::messages::broker_registration_request::Listener) -> Endpoint {
    Endpoint {
        name: listener.name.to_string(),
        host: listener.host.to_string(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    }
}

fn feature(feature: kafka_protocol::messages::broker_registration_request::Feature) -> SupportedFeature {
    SupportedFeature {
        name: feature.name.to_string(),
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
    }
}

fn check_features(draft: &Draft<'_>, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
    if request.features.iter().all(|feature| *feature.name != *crate::METADATA_VERSION) {
        let message = "the registration does not say which metadata.version the broker supports";
        return Err(ApiError::new(ResponseError::InvalidRegistration, message));
    }
    for (name, level) in draft.image().features() {
        let supported = request.features.iter().find(|feature| *feature.name == *name);
        let levels =
            supported.map_or(0..=0, |feature| feature.min_supported_version..=feature.max_supported_version);
        if !levels.contains(&level) {
            let message =
                format!("the cluster runs {name} at level {level}, which the broker does not support");
            return Err(ApiError::new(ResponseError::UnsupportedVersion, message));
        }
    }
    Ok(())
}

fn check_directories(draft: &Draft<'_>, id: BrokerId, directories: &[DirectoryId]) -> Result<(), ApiError> {
    let refused = |message: String| Err(ApiError::new(ResponseError::InvalidRegistration, message));
    if directories.is_empty() {
        return refused("a broker needs at least one usable log directory".to_owned());
    }
    let mut seen = HashSet::new();
    for directory in directories {
        if directory.0.as_u128() < RESERVED_DIRECTORY_IDS {
            return refused(format!("log directory id {directory} is reserved"));
        }
        if !seen.insert(directory) {
            return refused(format!("two log directories have the id {directory}: was one copied?"));
        }
    }
    for broker in draft.image().brokers().filter(|broker| broker.id != id) {
        if let Some(directory) = directories.iter().find(|directory| broker.directories.contains(directory)) {
            return refused(format!(
                "log directory {directory} belongs to broker {}: was it copied?",
                broker.id
            ));
        }
    }
    Ok(())
}

/// Handles a heartbeat: offline directories, and requests to be fenced, unfenced or shut down.
///
/// # Errors
/// When the broker has to register again.
pub fn heartbeat(
    draft: &mut Draft<'_>,
    request: &BrokerHeartbeatRequest,
) -> Result<BrokerHeartbeatResponse, ApiError> {
    let id = BrokerId(request.broker_id.0);
    let epoch = draft.check_epoch(id, BrokerEpoch(request.broker_epoch))?;
    let applied = Offset(request.current_metadata_offset);
    draft.sessions.record_heartbeat(id, applied, draft.now);
    draft.sessions.inherited_isrs.note_contact(id);
    draft.finish_held_reassignments();

    let offline: Vec<DirectoryId> = request.offline_log_dirs.iter().copied().map(DirectoryId).collect();
    let has_directory = draft.remove_offline_directories(id, &offline);
    draft.cordon(id, cordoned(request));

    let is_caught_up = applied.0 >= epoch.0;
    let broker = |draft: &Draft<'_>| draft.image().broker(id).cloned();
    let Some(registered) = broker(draft) else { return Err(unregistered(id)) };
    // A broker without a working directory registers the placeholder directory `none_usable`, so that clients can still
    // reach it and learn why their writes fail. The controller replaces the placeholder with `LOST` when the broker's
    // session expires. This heartbeat shows that the broker is alive, so restore the placeholder.
    if registered.directories == [DirectoryId::LOST] {
        draft.change_registration(&registered, |change| change.log_dirs = vec![DirectoryId::none_usable(id)]);
    }

    let mut should_shut_down = false;
    if request.want_shut_down {
        should_shut_down = draft.advance_controlled_shutdown(&registered);
    } else if request.want_fence || !has_directory {
        draft.fence(id);
    } else if registered.fenced && is_caught_up {
        draft.change_registration(&registered, |change| change.fenced = -1);
        draft.elect_for_leaderless(id);
    }

    Ok(BrokerHeartbeatResponse::default()
        .with_is_caught_up(is_caught_up)
        .with_is_fenced(broker(draft).is_none_or(|broker| broker.fenced))
        .with_should_shut_down(should_shut_down))
}

/// Reads the cordoned log directories (KIP-1066) from the tagged field that `BrokerHeartbeat` version 2 added.
fn cordoned(request: &BrokerHeartbeatRequest) -> Option<Vec<DirectoryId>> {
    let mut field: &[u8] = request.unknown_tagged_fields.get(&1)?;
    Option::decode(Layout { version: 2, flexible: true }, &mut field).ok()?
}

/// Unregisters a broker.
///
/// # Errors
/// When it is not registered.
pub fn unregister(draft: &mut Draft<'_>, request: &UnregisterBrokerRequest) -> Result<(), ApiError> {
    let broker_id = BrokerId(request.broker_id.0);
    let broker_epoch = draft.image().broker(broker_id).ok_or_else(|| unregistered(broker_id))?.epoch;
    draft.fence(broker_id);
    draft.sessions.end(broker_id);
    draft.push(UnregisterBrokerRecord { broker_id, broker_epoch });
    // Otherwise a new broker with this id would start cordoned.
    draft.set_config(&ConfigResource::Broker(Some(broker_id)), "cordoned.log.dirs", None)
}

fn unregistered(id: BrokerId) -> ApiError {
    ApiError::new(ResponseError::BrokerIdNotRegistered, format!("broker {id} is not registered"))
}

impl Draft<'_> {
    /// Checks that a request has the broker's current epoch.
    pub(super) fn check_epoch(&self, id: BrokerId, epoch: BrokerEpoch) -> Result<BrokerEpoch, ApiError> {
        let message = match self.image().broker(id).map(|broker| broker.epoch) {
            Some(registered) if registered == epoch => return Ok(epoch),
            Some(registered) => format!("broker {id} is registered with epoch {registered}, not {epoch}"),
            None => format!("broker {id} is not registered"),
        };
        Err(ApiError::new(ResponseError::StaleBrokerEpoch, message))
    }

    /// Fences a broker and moves its leaderships.
    pub fn fence(&mut self, id: BrokerId) {
        let Some(broker) = self.image().broker(id).cloned() else { return };
        if !broker.fenced {
            self.change_registration(&broker, |change| change.fenced = 1);
            self.leave_partitions(id, None);
        }
    }

    /// Fences every broker whose session has expired.
    pub fn fence_expired(&mut self) {
        self.fence_expired_at(self.now);
    }

    /// Fences the brokers whose sessions had expired at `at`, and that have sent no heartbeat since.
    pub(super) fn fence_expired_at(&mut self, at: std::time::Duration) {
        let mut expired = self.sessions.expired(at);
        // The last one stays eligible, so it should be one that is running again, or may not have crashed at all.
        expired.sort_by_key(|broker| std::cmp::Reverse(self.sessions.dead_at(*broker)));
        for broker in expired {
            tracing::info!(%broker, "fencing broker: heartbeat session expired");
            self.end_session(broker);
        }
    }

    /// Ends the session of a broker whose process is known to have exited, unless it has registered again
    /// since.
    ///
    /// If no broker has outlived the last controller, their sessions are left to expire at once. Fencing them earlier
    /// would choose the eligible replicas before it is known which brokers return.
    pub fn fence_dead(&mut self, id: BrokerId, epoch: BrokerEpoch) {
        if self.check_epoch(id, epoch).is_err() {
            return;
        }
        if self.sessions.inherited_isrs.is_silent_with_all(id) {
            self.sessions.note_dead(id, self.now);
        } else {
            tracing::info!(broker = %id, "a broker's process has ended");
            self.end_session(id);
        }
    }

    fn end_session(&mut self, id: BrokerId) {
        self.sessions.end(id);
        self.fence(id);
        // A broker that is fenced because its disks are full stays in Metadata responses, so that it can tell clients
        // why their writes fail. This broker's session has ended, so mark its directories as `LOST` instead of full,
        // which stops clients from being sent to it.
        if let Some(broker) = self.image().broker(id).filter(|broker| broker.is_full()).cloned() {
            self.change_registration(&broker, |change| change.log_dirs = vec![DirectoryId::LOST]);
        }
    }

    fn change_registration(
        &mut self,
        broker: &BrokerImage,
        edit: impl FnOnce(&mut BrokerRegistrationChangeRecord),
    ) {
        let mut change = BrokerRegistrationChangeRecord {
            broker_id: broker.id,
            broker_epoch: broker.epoch,
            ..BrokerRegistrationChangeRecord::default()
        };
        edit(&mut change);
        self.push(change);
    }

    /// Advances a controlled shutdown. Returns whether the broker may stop: its leaderships have moved, and
    /// the other active brokers have applied that change.
    fn advance_controlled_shutdown(&mut self, broker: &BrokerImage) -> bool {
        if !broker.in_controlled_shutdown {
            self.change_registration(broker, |change| change.in_controlled_shutdown = 1);
            self.leave_partitions(broker.id, None);
        }
        let moved = self.next_offset().plus(-1);
        let moved = self.sessions.moved_at(broker.id, moved);
        let others = self.image().brokers().filter(|other| other.id != broker.id && other.is_active());
        let may_shut_down = self.sessions.have_applied(others.map(|other| other.id), moved);
        if may_shut_down {
            self.fence(broker.id);
        }
        may_shut_down
    }

    /// Updates the broker's cordoned directories. Does nothing if `cordoned` is `None`, which means that the
    /// heartbeat omitted the field.
    fn cordon(&mut self, id: BrokerId, cordoned: Option<Vec<DirectoryId>>) {
        let Some(broker) = self.image().broker(id).cloned() else { return };
        // Write cordoned directories only if `metadata.version` supports them, since older Kafka cannot read them.
        let has_record = self.image().feature(METADATA_VERSION) >= CORDON_LEVEL;
        if has_record && cordoned.is_some() && cordoned != broker.cordoned {
            self.change_registration(&broker, |change| change.cordoned_log_dirs = cordoned);
        }
    }

    /// Removes offline directories from a registration. Returns whether any directory is left.
    fn remove_offline_directories(&mut self, id: BrokerId, offline: &[DirectoryId]) -> bool {
        let Some(broker) = self.image().broker(id).cloned() else { return false };
        let left: Vec<_> = broker.directories.iter().copied().filter(|dir| !offline.contains(dir)).collect();
        let is_changed = left.len() < broker.directories.len();
        // A registration must list at least one directory. If none is left, keep the registration unchanged; the
        // caller fences the broker instead.
        if is_changed && !left.is_empty() {
            self.change_registration(&broker, |change| change.log_dirs.clone_from(&left));
            self.leave_partitions_if(id, None, |partition| {
                partition.directory_of(id).is_some_and(|directory| offline.contains(&directory))
            });
        }
        !left.is_empty()
    }

    /// Removes a broker from every ISR, and elects new leaders for the partitions that it led.
    fn leave_partitions(&mut self, id: BrokerId, lost: Option<Loss>) {
        self.leave_partitions_if(id, lost, |_| true);
    }

    fn leave_partitions_if(
        &mut self,
        id: BrokerId,
        lost: Option<Loss>,
        which: impl Fn(&PartitionImage) -> bool,
    ) {
        let is_in = |partition: &PartitionImage| {
            let is_complete =
                partition.isr.contains(&id) || (lost.is_some() && partition.eligible.contains(&id));
            (is_complete || partition.leader == Some(id)) && which(partition)
        };
        for (topic, index) in ids_where(self.image().partitions_of(id), is_in) {
            self.change_partition_with_loss(topic, index, Election::Needed, lost, |partition| {
                partition.isr.retain(|broker| *broker != id);
            });
        }
    }

    /// Holds elections for a broker's leaderless partitions, after it or one of its directories has come
    /// back.
    fn elect_for_leaderless(&mut self, id: BrokerId) {
        let leaderless = ids_where(self.image().leaderless_partitions_of(id), |it| it.replicas.contains(&id));
        for (topic, index) in leaderless {
            self.change_partition(topic, index, Election::Needed, |_| {});
        }
    }

    pub(super) fn partitions_where(&self, which: impl Fn(&PartitionImage) -> bool) -> Vec<(TopicId, i32)> {
        let partitions = self.image().topics().flat_map(|topic| {
            topic.partitions.iter().map(move |(index, partition)| (topic, *index, partition.as_ref()))
        });
        ids_where(partitions, which)
    }
}

fn ids_where<'a>(
    partitions: impl Iterator<Item = (&'a TopicImage, i32, &'a PartitionImage)>,
    which: impl Fn(&PartitionImage) -> bool,
) -> Vec<(TopicId, i32)> {
    let picked = partitions.filter(|(.., partition)| which(partition));
    picked.map(|(topic, index, _)| (topic.id, index)).collect()
}
