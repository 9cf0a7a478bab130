//! The feature levels that the cluster runs with (KIP-584).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use wire::records::metadata::FeatureLevelRecord;

use super::draft::{ApiError, Draft};
use super::min_isr::ELR_FEATURE;
use crate::features::{METADATA_VERSION, SUPPORTED_FEATURES};

/// Kafka's kinds of a feature's change that may lower its level.
const DOWNGRADES: [i8; 2] = [2, 3];

/// The quorum's version is told by a control record instead.
const QUORUM_VERSION: &str = "kraft.version";

/// The first records of a controller that has become active. A new cluster gets every feature at its highest
/// level.
pub fn bootstrap(draft: &mut Draft<'_>) {
    if draft.image().feature(METADATA_VERSION) == 0 {
        for (name, levels) in SUPPORTED_FEATURES.iter().filter(|(name, _)| *name != QUORUM_VERSION) {
            draft.push(FeatureLevelRecord { name: (*name).to_owned(), feature_level: *levels.end() });
        }
        draft.unify_min_isr();
    }
    draft.review_inherited_min_isr();
    // This controller's properties may allow elections that its predecessor's did not.
    draft.elect_missing(None);
}

/// Changes feature levels: all of the request, or none.
pub fn update_features(draft: &mut Draft<'_>, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    let updates = &request.feature_updates;
    let updated = draft.validate_only(request.validate_only, |draft| {
        draft.attempt(|draft| updates.iter().try_for_each(|feature| update(draft, feature)))
    });
    match updated {
        Ok(()) => {
            let results = updates
                .iter()
                .map(|update| UpdatableFeatureResult::default().with_feature(update.feature.clone()));
            UpdateFeaturesResponse::default().with_results(results.collect())
        }
        Err(refusal) => UpdateFeaturesResponse::default()
            .with_error_code(refusal.error.code())
            .with_error_message(refusal.text()),
    }
}

fn update(draft: &mut Draft<'_>, update: &FeatureUpdateKey) -> Result<(), ApiError> {
    let (name, level) = (&*update.feature, update.max_version_level);
    let refused = |message: String| Err(ApiError::new(ResponseError::InvalidUpdateVersion, message));
    let supported =
        SUPPORTED_FEATURES.iter().find(|(feature, _)| *feature == name).map(|(_, levels)| levels.clone());
    let Some(supported) = supported.filter(|supported| supported.contains(&level)) else {
        return refused(format!("the controller does not support {name} at level {level}"));
    };
    let may_lower = update.allow_downgrade || DOWNGRADES.contains(&update.upgrade_type);
    if level < draft.image().feature(name) && !may_lower {
        return refused(format!("{name} is at level {}: ask for a downgrade", draft.image().feature(name)));
    }
    let lacks = |broker: &&crate::BrokerImage| {
        let levels = broker.features.iter().find(|feature| feature.name == name);
        level != 0
            && !levels.is_some_and(|f| (f.min_supported_version..=f.max_supported_version).contains(&level))
    };
    if let Some(broker) = draft.image().brokers().find(lacks) {
        return refused(format!(
            "broker {} does not support {name} at level {level}, only {supported:?}",
            broker.id
        ));
    }
    if level != draft.image().feature(name) {
        let before = draft.image().clone();
        draft.push(FeatureLevelRecord { name: name.to_owned(), feature_level: level });
        if name == ELR_FEATURE {
            if level > 0 {
                draft.unify_min_isr();
            }
            draft.min_isr_changed(&before, None);
        }
    }
    Ok(())
}
