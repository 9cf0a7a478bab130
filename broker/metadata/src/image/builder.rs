//! Replays records that may contain metadata transactions (KIP-868).

use wire::records::metadata::MetadataRecord;

use super::MetadataImage;

/// Builds a metadata image from records. The records of a metadata transaction become visible only when the
/// transaction ends.
#[derive(Debug, Default)]
pub struct ImageBuilder {
    image: MetadataImage,
    /// The image before an open transaction, which may yet be aborted.
    before_transaction: Option<MetadataImage>,
}

impl ImageBuilder {
    /// Applies the next record of the log.
    pub fn apply(&mut self, record: MetadataRecord) {
        match record {
            MetadataRecord::BeginTransaction(_) => self.before_transaction = Some(self.image.clone()),
            MetadataRecord::EndTransaction(_) => self.before_transaction = None,
            MetadataRecord::AbortTransaction(_) => {
                if let Some(before) = self.before_transaction.take() {
                    self.image = before;
                }
            }
            record => self.image.apply(record),
        }
    }

    /// The image without the records of an open transaction.
    #[must_use]
    pub fn image(&self) -> &MetadataImage {
        self.before_transaction.as_ref().unwrap_or(&self.image)
    }
}
