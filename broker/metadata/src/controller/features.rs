//! The feature levels that the cluster runs with (KIP-584).

use std::cmp::Ordering;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use wire::ids::BrokerId;
use wire::records::metadata::{FeatureLevelRecord, MetadataRecord, SupportedFeature};

use super::draft::{ApiError, Draft};
use crate::features::{
    CORDON_LEVEL, ELR_FEATURE, ELR_LEVEL, KRAFT_VERSION, METADATA_VERSION, SUPPORTED_FEATURES,
};

/// The upgrade type that may not lower a level.
const UPGRADE: i8 = 1;
/// The upgrade types that may not raise a level.
const DOWNGRADES: [i8; 2] = [2, 3];
/// The supported `metadata.version` levels that changed the format of metadata records. A downgrade past any of them
/// is refused.
const RECORD_CHANGES: [i16; 4] = [ELR_LEVEL, CORDON_LEVEL, 32, 33];

/// Writes a newly active controller's initial records. A new cluster gets every feature at its highest level.
pub fn bootstrap(draft: &mut Draft<'_>) {
    bootstrap_with(draft, Vec::new());
}

/// Like [`bootstrap`], but a new cluster also gets `first_records`, whose feature levels override the defaults.
pub(super) fn bootstrap_with(draft: &mut Draft<'_>, first_records: Vec<MetadataRecord>) {
    if draft.image().feature(METADATA_VERSION) == 0 {
        for (name, levels) in SUPPORTED_FEATURES.iter().filter(|(name, _)| *name != KRAFT_VERSION) {
            let chosen = first_records.iter().find_map(|record| match record {
                MetadataRecord::FeatureLevel(level) if level.name == *name => Some(level.feature_level),
                _ => None,
            });
            let feature_level = chosen.unwrap_or(*levels.end());
            if feature_level > 0 {
                draft.push(FeatureLevelRecord { name: (*name).to_owned(), feature_level });
            }
        }
        if draft.image().feature(ELR_FEATURE) > 0 {
            draft.unify_min_isr();
        }
        for record in first_records.into_iter().filter(|it| !matches!(it, MetadataRecord::FeatureLevel(_))) {
            draft.push(record);
        }
    }
    draft.review_inherited_min_isr();
    // Retry the elections of leaderless partitions. This controller's properties file may allow unclean elections
    // although the previous active controller's did not.
    draft.elect_missing(None);
}

/// Updates feature levels atomically.
pub fn update_features(draft: &mut Draft<'_>, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    update_features_of(draft, request, &[])
}

/// As [`update_features`], and refuses to raise a level until each of `voters` has registered. A voter of an
/// older release does not register, and could not read the records of a higher level.
pub fn update_features_of(
    draft: &mut Draft<'_>,
    request: UpdateFeaturesRequest,
    voters: &[BrokerId],
) -> UpdateFeaturesResponse {
    let updates = &request.feature_updates;
    let updated = draft.validate_only(request.validate_only, |draft| {
        draft.attempt(|draft| updates.iter().try_for_each(|feature| update(draft, feature, voters)))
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

fn update(draft: &mut Draft<'_>, update: &FeatureUpdateKey, voters: &[BrokerId]) -> Result<(), ApiError> {
    let name = &*update.feature;
    let level = update.max_version_level;
    // `kraft.version` is always 1, because the quorum always supports dynamic voters.
    let current = if name == KRAFT_VERSION { 1 } else { draft.image().feature(name) };

    let unregistered = voters.iter().find(|id| level > current && draft.image().controller(**id).is_none());
    let checked = match unregistered {
        Some(id) => Err(format!("controller {id} has not registered, and may not support it")),
        None => check_support(draft, name, level).and_then(|()| check_direction(update, current)),
    };
    checked.map_err(|reason| {
        let message = format!("cannot set {name} to level {level}: {reason}");
        ApiError::new(ResponseError::InvalidUpdateVersion, message)
    })?;

    if level != current {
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

fn check_support(draft: &Draft<'_>, name: &str, level: i16) -> Result<(), String> {
    let own = SUPPORTED_FEATURES.iter().find(|(feature, _)| *feature == name);
    let (_, levels) = own.ok_or("there is no such feature")?;
    if !levels.contains(&level) {
        return Err(format!("the active controller supports levels {} to {}", levels.start(), levels.end()));
    }
    if name == ELR_FEATURE && level > 0 && draft.image().feature(METADATA_VERSION) < ELR_LEVEL {
        return Err(format!("it needs {METADATA_VERSION} {ELR_LEVEL}"));
    }
    let supports = |features: &[SupportedFeature]| match features.iter().find(|feature| feature.name == name)
    {
        Some(feature) => (feature.min_supported_version..=feature.max_supported_version).contains(&level),
        None => level == 0,
    };
    if let Some(broker) = draft.image().brokers().find(|broker| !supports(&broker.features)) {
        return Err(format!("broker {} does not support it", broker.id));
    }
    match draft.image().controllers().find(|controller| !supports(&controller.features)) {
        Some(controller) => Err(format!("controller {} does not support it", controller.controller_id)),
        None => Ok(()),
    }
}

fn check_direction(update: &FeatureUpdateKey, current: i16) -> Result<(), String> {
    let name = &*update.feature;
    let level = update.max_version_level;
    let is_downgrade = update.allow_downgrade || DOWNGRADES.contains(&update.upgrade_type);
    let loses_records = || RECORD_CHANGES.iter().any(|change| (level + 1..=current).contains(change));
    let reason = match level.cmp(&current) {
        _ if !is_downgrade && update.upgrade_type != UPGRADE => "the upgrade type is unknown",
        Ordering::Greater if is_downgrade => "a downgrade cannot raise the level",
        Ordering::Less if !is_downgrade => "lowering the level needs a downgrade",
        Ordering::Less if name == KRAFT_VERSION => "this feature cannot be downgraded",
        Ordering::Less if name == METADATA_VERSION && loses_records() => "the downgrade could lose metadata",
        _ => return Ok(()),
    };
    Err(format!("the level is {current}, and {reason}"))
}
