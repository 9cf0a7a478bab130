//! Keeps a file's `st_ino` when a simulated power loss replaces the file with a copy.

use foldhash::HashMap;

/// A copy of a file, by the inode numbers of the backing filesystem.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Copied {
    pub(crate) original: u64,
    pub(crate) copy: u64,
}

/// Maps the backing filesystem's inode numbers to those that the mount reports. It is a permutation, so no two files
/// have the same number. It starts as the identity.
#[derive(Debug, Clone, Default)]
pub(crate) struct Numbers {
    reported: HashMap<u64, u64>,
    /// The inverse of `reported`.
    backing: HashMap<u64, u64>,
}

impl Numbers {
    pub(super) fn reported(&self, backing: u64) -> u64 {
        self.reported.get(&backing).copied().unwrap_or(backing)
    }

    /// The numbers of a disk that consists of these copies.
    pub(crate) fn of_copies(&self, copies: &[Copied]) -> Self {
        let mut numbers = Self::default();
        for copied in copies {
            numbers.assign(copied.copy, self.reported(copied.original));
        }
        numbers
    }

    /// Gives these copies the numbers of their originals, which no longer exist. Other files keep theirs.
    pub(super) fn replace_originals(&mut self, copies: &[Copied]) {
        // Read all numbers first, because a copy can have the backing inode of an earlier original.
        let wanted: Vec<_> =
            copies.iter().map(|copied| (copied.copy, self.reported(copied.original))).collect();
        for (backing, number) in wanted {
            self.assign(backing, number);
        }
    }

    /// Exchanges the numbers of `backing` and of the inode that has `number`.
    fn assign(&mut self, backing: u64, number: u64) {
        let holder = self.backing.get(&number).copied().unwrap_or(number);
        let displaced = self.reported(backing);
        for (backing, number) in [(holder, displaced), (backing, number)] {
            self.reported.insert(backing, number);
            self.backing.insert(number, backing);
        }
    }
}
