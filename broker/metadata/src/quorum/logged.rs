//! A metadata image that includes uncommitted log entries, for authenticating controllers before a quorum forms.

use std::sync::Arc;

use openraft::{EntryPayload, RaftLogReader as _};
use wire::batch::Batch;

use super::Member;
use super::applied::records;
use crate::image::MetadataImage;

impl Member {
    /// Returns a function that yields the newest known metadata image. From start-up until more entries are
    /// applied, the image includes all log entries after the snapshot, so that controllers can authenticate each
    /// other with recently changed credentials. Use it only for authentication, because those entries may be
    /// uncommitted.
    pub async fn newest_images(&self) -> impl Fn() -> Arc<MetadataImage> + Send + Sync + use<> {
        let committed = self.log().committed();
        let start = committed.borrow().clone();
        let entries = match self.instance() {
            Some(instance) => instance.store.clone().try_get_log_entries(..).await.unwrap_or_default(),
            None => Vec::new(),
        };

        let mut image = MetadataImage::clone(&start.image);
        let mut end = start.end.0;
        for entry in entries {
            // Skip proposals below the end offset: they are either stale or already in the snapshot.
            if let EntryPayload::Normal(mut proposal) = entry.payload
                && proposal.base_offset >= end
                && let Ok(batch) = Batch::split_from(&mut proposal.batch)
            {
                records(&batch).for_each(|record| image.apply(record));
                end = batch.header.next_offset().0;
            }
        }

        let logged = Arc::new(image);
        move || {
            let committed = committed.borrow();
            Arc::clone(if committed.end == start.end { &logged } else { &committed.image })
        }
    }
}
