//! The metadata of a member's whole log, for use before a quorum can say how much of it is committed.

use std::sync::Arc;

use openraft::{EntryPayload, RaftLogReader as _};
use wire::batch::Batch;

use super::Member;
use super::applied::records;
use crate::image::MetadataImage;

impl Member {
    /// A source of the newest known metadata. A member that starts has applied only its snapshot. Until it
    /// applies more, the image also has the rest of its log, committed or not, so that controllers can
    /// authenticate each other with credentials that changed after the snapshot. Use it only to
    /// check logins: an active controller accepted each such entry, but a majority may not have it.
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
