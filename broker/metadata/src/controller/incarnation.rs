//! Broker incarnation ids that encode which file lock the broker process holds.
//!
//! The controller uses this to tell that a restarted broker's previous process has exited: two processes cannot hold
//! the same lock at once. A matching directory id would not prove that, because a copy of a log directory has the
//! same id.

use crc_fast::{CrcAlgorithm, checksum};
use uuid::Uuid;

/// The size of each of an incarnation id's first two parts: the file lock's hash and a random value. The remaining
/// bytes are a checksum, which distinguishes this format from a random UUID.
const PART_BYTES: usize = 6;

/// An incarnation id for a process that holds a file lock. `lock` must identify the lock, the machine and its
/// current boot.
#[must_use]
pub fn incarnation_id(lock: &[u8], random: u64) -> Uuid {
    let mut bytes = [0; 16];
    let hash = checksum(CrcAlgorithm::Crc64Nvme, lock);
    bytes[..PART_BYTES].copy_from_slice(&hash.to_le_bytes()[..PART_BYTES]);
    bytes[PART_BYTES..2 * PART_BYTES].copy_from_slice(&random.to_le_bytes()[..PART_BYTES]);
    let check = check(&bytes);
    bytes[2 * PART_BYTES..].copy_from_slice(&check);
    Uuid::from_bytes(bytes)
}

/// Whether two incarnation ids encode the same file lock, which proves that the earlier process has exited.
pub(super) fn have_same_lock(first: Uuid, second: Uuid) -> bool {
    lock_of(&first).is_some_and(|lock| lock_of(&second) == Some(lock))
}

fn lock_of(id: &Uuid) -> Option<&[u8]> {
    let bytes = id.as_bytes();
    (bytes[2 * PART_BYTES..] == check(bytes)).then_some(&bytes[..PART_BYTES])
}

fn check(bytes: &[u8; 16]) -> [u8; 4] {
    (checksum(CrcAlgorithm::Crc32Iscsi, &bytes[..2 * PART_BYTES]) as u32).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ids_of_the_same_lock_match() {
        assert_ne!(incarnation_id(b"a", 1), incarnation_id(b"a", 2));
        assert!(have_same_lock(incarnation_id(b"a", 1), incarnation_id(b"a", 2)));
        assert!(!have_same_lock(incarnation_id(b"a", 1), incarnation_id(b"b", 1)));
        assert!(!have_same_lock(Uuid::from_u128(1), Uuid::from_u128(2)));
        assert!(!have_same_lock(Uuid::nil(), Uuid::nil()));
    }
}
