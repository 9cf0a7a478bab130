//! Control records: transaction markers, and KRaft's own records.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use super::Record;

/// The type in a control record's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControlType {
    /// A transaction's abort marker.
    Abort,
    /// A transaction's commit marker.
    Commit,
    /// The quorum has a new leader.
    LeaderChange,
    /// The start of a snapshot.
    SnapshotHeader,
    /// The end of a snapshot.
    SnapshotFooter,
    /// The version of KRaft's own records.
    KRaftVersion,
    /// The quorum's voters.
    KRaftVoters,
}

impl ControlType {
    const ALL: [Self; 7] = [
        Self::Abort,
        Self::Commit,
        Self::LeaderChange,
        Self::SnapshotHeader,
        Self::SnapshotFooter,
        Self::KRaftVersion,
        Self::KRaftVoters,
    ];

    /// The key of a control record of this type.
    #[must_use]
    pub fn key(self) -> Bytes {
        let mut key = BytesMut::with_capacity(4);
        key.put_i16(0);
        key.put_i16(self as i16);
        key.freeze()
    }

    /// Reads a control record's key; `None` for types that are not known, which are to be skipped.
    #[must_use]
    pub fn from_key(mut key: &[u8]) -> Option<Self> {
        let _version = key.try_get_i16().ok()?;
        let id = key.try_get_i16().ok()?;
        Self::ALL.get(usize::try_from(id).ok()?).copied()
    }
}

/// The end of a transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// `true` if the transaction committed, `false` if it aborted.
    pub committed: bool,
    /// The transaction coordinator's epoch, which fences older coordinators.
    pub coordinator_epoch: i32,
}

impl Marker {
    /// The marker in a control record, if it is one.
    #[must_use]
    pub fn from_record(record: &Record) -> Option<Self> {
        let committed = match ControlType::from_key(record.key.as_ref()?)? {
            ControlType::Commit => true,
            ControlType::Abort => false,
            _ => return None,
        };
        let mut value = record.value.as_deref()?;
        let _version = value.try_get_i16().ok()?;
        Some(Self { committed, coordinator_epoch: value.try_get_i32().ok()? })
    }

    /// The control record type for this marker.
    #[must_use]
    pub const fn control_type(self) -> ControlType {
        if self.committed { ControlType::Commit } else { ControlType::Abort }
    }

    /// Encodes the marker as a control record value (`EndTxnMarker`, version 0).
    #[must_use]
    pub fn value(self) -> Bytes {
        let mut value = BytesMut::with_capacity(6);
        value.put_i16(0);
        value.put_i32(self.coordinator_epoch);
        value.freeze()
    }
}
