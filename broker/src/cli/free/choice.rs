//! An option or work under way, and the space that it frees.

use admin::client::Admin;
use serde::Serialize;

use super::disks::{Disk, Place};
use crate::cli::advice::Suggestion;
use crate::pressure::advice::WorkKind;
use crate::pressure::advice::usage::Freed;

/// A suggested command, with the space that it frees in each log directory.
#[derive(Clone, Serialize)]
pub(super) struct Choice {
    #[serde(flatten)]
    pub(super) suggestion: Suggestion,
    pub(super) directories: Vec<Gain>,
}

/// The space that a suggested command frees in one log directory.
#[derive(Clone, Serialize)]
pub(super) struct Gain {
    #[serde(flatten)]
    pub(super) place: Place,
    pub(super) freed_bytes: u64,
    pub(super) freed_inodes: u64,
}

/// Work that frees space in a log directory without any further command.
#[derive(Clone, Serialize)]
pub(super) struct UnderWay {
    #[serde(flatten)]
    pub(super) gain: Gain,
    pub(super) topic: String,
    pub(super) description: String,
    #[serde(skip)]
    pub(super) kind: WorkKind,
}

impl Choice {
    pub(super) async fn with_undo(self, admin: &Admin) -> Self {
        Self { suggestion: self.suggestion.with_undo(admin).await, ..self }
    }
}

impl Gain {
    pub(super) fn new(place: &Place, freed: Freed) -> Self {
        Self { place: place.clone(), freed_bytes: freed.bytes, freed_inodes: freed.inodes }
    }

    pub(super) const fn freed(&self) -> Freed {
        Freed { bytes: self.freed_bytes, inodes: self.freed_inodes }
    }

    pub(super) fn disk<'a>(&self, disks: &'a [Disk]) -> Option<&'a Disk> {
        disks.iter().find(|disk| disk.place == self.place)
    }
}
