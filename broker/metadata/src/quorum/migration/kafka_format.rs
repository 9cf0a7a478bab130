//! Reads the bootstrap records of a cluster that was formatted with `kafka-storage format` but never started.

use std::path::Path;

use wire::batch::Batches;
use wire::ids::QUORUM_DIRECTORY;
use wire::records::metadata::{FeatureLevelRecord, MetadataRecord};

use crate::features::SUPPORTED_FEATURES;
use crate::image::MetadataImage;
use crate::quorum::applied::records;
use crate::quorum::initial_voters;

/// The feature levels and SCRAM users that Kafka's tool has recorded in a metadata directory, if any. Kafka
/// 4.4 keeps them in the log's first snapshot, and earlier releases in `bootstrap.checkpoint`.
pub fn kafkas_first_records(metadata_dir: &Path) -> impl Iterator<Item = MetadataRecord> + use<> {
    let snapshot = metadata_dir.join(QUORUM_DIRECTORY).join(initial_voters::FILE);
    let mut image = MetadataImage::default();
    for path in [metadata_dir.join("bootstrap.checkpoint"), snapshot] {
        for batch in Batches::new(std::fs::read(&path).unwrap_or_default().into()) {
            match batch.and_then(|batch| batch.verify_crc().map(|()| batch)) {
                Ok(batch) => records(&batch).for_each(|record| image.apply(record)),
                Err(error) => tracing::warn!(path = %path.display(), %error, "ignoring a damaged batch"),
            }
        }
    }
    // Emit an explicit level for every supported feature. Kafka writes no record for a disabled feature, but Plimsoll
    // bootstraps a feature without a record at its highest level.
    let levels =
        SUPPORTED_FEATURES.iter().filter(|_| image.features().next().is_some()).map(|(name, levels)| {
            let feature_level = image.feature(name).clamp(*levels.start(), *levels.end());
            MetadataRecord::from(FeatureLevelRecord { name: (*name).to_owned(), feature_level })
        });
    let users = image.access().credentials.values().map(|user| user.as_ref().clone().into());
    levels.chain(users).collect::<Vec<_>>().into_iter()
}
