//! Earlier file contents, for faults that return stale data.

use std::sync::Arc;

use parking_lot::RwLock;

use super::{InodeId, Result, Volume};
use crate::durability::Files;

/// The old file contents that the `Corruption::Stale` fault returns. They date from when the first rule with that
/// fault was added, and are kept only while such a rule exists.
#[derive(Debug, Default)]
pub(super) struct StaleData {
    files: RwLock<Option<Arc<Files>>>,
}

impl StaleData {
    pub(super) fn files(&self) -> Option<Arc<Files>> {
        self.files.read().clone()
    }
}

impl Volume {
    /// Turns the saving of old file contents on or off. Faults that return stale data need them. Turning it off
    /// discards what was saved.
    pub fn keep_past(&self, keep: bool) {
        let mut files = self.past.files.write();
        if files.is_some() != keep {
            *files = keep.then(Arc::default);
        }
    }

    /// Reads a range of a file as it was when [`keep_past`](Self::keep_past) was turned on. Holes read as zeros.
    pub fn past(&self, id: InodeId, offset: u64, length: usize) -> Result<Vec<u8>> {
        let mut data = self.peek(id, offset, length)?;
        if let Some(files) = self.past.files() {
            files.overlay(id, offset, &mut data);
        }
        Ok(data)
    }
}
