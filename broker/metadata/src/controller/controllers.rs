//! Controller registrations (KIP-919). They tell which feature levels each controller supports.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ControllerRegistrationRequest;
use wire::ids::BrokerId;
use wire::records::metadata::{
    Endpoint, RegisterControllerRecord, SupportedFeature, UnregisterControllerRecord,
};

use super::draft::{ApiError, Draft};
use crate::features::METADATA_VERSION;

/// The `metadata.version` that introduced [`UnregisterControllerRecord`].
const UNREGISTRATION_LEVEL: i16 = 33;
/// CONTROLLER_ID_NOT_REGISTERED, which kafka-protocol does not name.
const NOT_REGISTERED: ResponseError = ResponseError::Unknown(136);

/// Records a controller's endpoints and supported features.
pub fn register_controller(draft: &mut Draft<'_>, request: ControllerRegistrationRequest) {
    let end_points = request.listeners.into_iter().map(|listener| Endpoint {
        name: listener.name.to_string(),
        host: listener.host.to_string(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    });
    let features = request.features.into_iter().map(|feature| SupportedFeature {
        name: feature.name.to_string(),
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
    });
    let record = RegisterControllerRecord {
        controller_id: BrokerId(request.controller_id),
        incarnation_id: request.incarnation_id,
        zk_migration_ready: false,
        end_points: end_points.collect(),
        features: features.collect(),
    };
    if draft.image().controller(record.controller_id) != Some(&record) {
        draft.push(record);
    }
}

/// Removes a registration, so that a controller which is gone no longer limits the feature levels.
///
/// # Errors
/// When there is no such registration, or the cluster's `metadata.version` has no record for its removal.
pub fn unregister_controller(draft: &mut Draft<'_>, controller_id: BrokerId) -> Result<(), ApiError> {
    if draft.image().feature(METADATA_VERSION) < UNREGISTRATION_LEVEL {
        let message = format!("unregistering a controller needs {METADATA_VERSION} {UNREGISTRATION_LEVEL}");
        return Err(ApiError::new(ResponseError::UnsupportedVersion, message));
    }
    if draft.image().controller(controller_id).is_none() {
        return Err(ApiError::new(NOT_REGISTERED, format!("controller {controller_id} is not registered")));
    }
    draft.push(UnregisterControllerRecord { controller_id });
    Ok(())
}
