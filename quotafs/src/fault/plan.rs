//! The faults planned for one call.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use rustix::io::Errno;

use super::active::Active;
use super::{Aftermath, Corruption, Effect, Operation, When, random};
use crate::durability::Survives;
use crate::volume::Attributes;

/// The size of a sector, which a disk writes atomically.
const SECTOR_BYTES: usize = 512;

/// The properties of a request that rules can match.
#[derive(Debug, Clone, Copy)]
pub struct Call {
    /// The operation.
    pub operation: Operation,
    /// The file offset of the first byte accessed, if the operation has a byte range.
    pub offset: u64,
    /// The length of the range.
    pub length: u64,
    /// The thread that called; 0 if it was the kernel itself.
    pub thread: u32,
    /// Whether the call modifies the disk, and so would fail on a read-only filesystem.
    pub changes: bool,
}

/// The caching that the kernel is allowed for a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caching {
    /// The kernel may cache data, directory entries and attributes. This is safe because all changes go through the
    /// kernel.
    Everything,
    /// Data only. Lookups and `stat` must reach the filesystem, so that rules can match them.
    Data,
    /// No caching.
    Nothing,
}

/// The fault rules that fired for one call, each with the rule's hit count at that time.
#[derive(Debug)]
pub struct Plan {
    hits: Vec<(Arc<Active>, u64)>,
    call: Call,
    path: PathBuf,
    /// Set when one of the fired rules triggers a simulated power loss. The value says which unsynced changes
    /// survive.
    power_loss: OnceLock<Survives>,
}

/// A write after its faults are applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damaged {
    /// The data that reaches the disk, with its offsets.
    pub parts: Vec<(u64, Vec<u8>)>,
    /// The byte count returned to the caller.
    pub length: usize,
}

impl Plan {
    pub(super) fn new(hits: Vec<(Arc<Active>, u64)>, call: Call, path: PathBuf) -> Self {
        Self { hits, call, path, power_loss: OnceLock::new() }
    }

    /// Whether the plan must run off the FUSE session threads, because it may block or invalidate kernel
    /// caches.
    pub fn needs_thread(&self) -> bool {
        self.damages()
            || self.effects().any(|(effect, ..)| effect.waits() || matches!(effect, Effect::PowerLoss(_)))
    }

    /// Whether the plan can make the page cache differ from the disk.
    pub fn damages(&self) -> bool {
        self.effects().any(|(effect, ..)| effect.damages())
    }

    /// The power loss that this call triggers, if any.
    pub fn power_loss(&self) -> Option<Survives> {
        self.power_loss.get().copied()
    }

    /// Merges in the fired rules of another plan for the same call.
    pub(crate) fn and(mut self, other: Self) -> Self {
        self.hits.extend(other.hits);
        self
    }

    /// The matched rules that trigger a power loss.
    pub(super) fn power_loss_rules(&self) -> impl Iterator<Item = &Arc<Active>> {
        let rules = self.hits.iter().map(|(active, _)| active);
        rules.filter(|active| matches!(active.rule.effect, Effect::PowerLoss(_)))
    }

    /// Runs `operation`, injecting the planned faults before and after it.
    pub fn run<T>(&self, operation: impl FnOnce() -> Result<T, Errno>) -> Result<T, Errno> {
        self.act(When::Before)?;
        let done = operation()?;
        self.act(When::After)?;
        Ok(done)
    }

    fn act(&self, when: When) -> Result<(), Errno> {
        let hits = self.hits.iter().filter(|(active, _)| active.rule.when == when);
        hits.into_iter().try_for_each(|(active, hit)| {
            active.record(&self.call, &self.path);
            if let Effect::PowerLoss(survives) = active.rule.effect {
                // If several rules trigger a power loss on this call, keep the first one's settings and ignore the
                // rest.
                let _ = self.power_loss.set(survives);
            }
            active.act(&self.call, *hit)
        })
    }

    /// Whether the plan simulates a full disk.
    pub fn is_full(&self) -> bool {
        self.effects().any(|(effect, ..)| *effect == Effect::Full)
    }

    /// Whether the call's effect must not become durable, although it reports success.
    pub fn is_not_durable(&self) -> bool {
        self.effects().any(|(effect, ..)| *effect == Effect::NotDurable)
    }

    /// Applies the plan's attribute overrides to a `stat` result.
    pub fn pretend(&self, attributes: &mut Attributes) {
        for (effect, ..) in self.effects() {
            if let Effect::Attributes(attribute_override) = effect {
                attribute_override.apply(attributes);
            }
        }
    }

    /// The free bytes that `statfs` must report.
    pub fn free_bytes(&self) -> Option<u64> {
        self.effects().find_map(|(effect, ..)| match effect {
            Effect::Full => Some(0),
            Effect::FreeBytes(free) => Some(*free),
            _ => None,
        })
    }

    /// The most bytes that the call may transfer.
    pub(crate) fn short_bytes(&self) -> Option<u64> {
        self.effects().find_map(|(effect, ..)| match effect {
            Effect::ShortBytes(most) => Some(*most),
            _ => None,
        })
    }

    /// If the plan fails a sync, returns what happens to the unsynced data.
    pub fn failed_sync(&self) -> Option<Aftermath> {
        self.effects().find_map(|(effect, ..)| match effect {
            Effect::FailedSync(aftermath) => Some(*aftermath),
            _ => None,
        })
    }

    /// Returns the effect of each fired rule, with the rule's random seed and the number of times the rule had fired.
    fn effects(&self) -> impl Iterator<Item = (&Effect, u64, u64)> {
        self.hits.iter().map(|(active, hit)| (&active.rule.effect, active.seed, *hit))
    }

    /// Applies the faults to the data of a read. `past` returns the range's earlier content, for
    /// `Corruption::Stale`.
    pub fn damage_read(
        &self,
        data: &mut Vec<u8>,
        past: impl Fn() -> Result<Vec<u8>, Errno>,
    ) -> Result<(), Errno> {
        for (effect, seed, hit) in self.effects() {
            match effect {
                Effect::ShortBytes(most) => data.truncate(usize::try_from(*most).unwrap_or(usize::MAX)),
                Effect::Corrupt(Corruption::Stale) => revert_unwritten(data, &past()?, |_| false),
                Effect::Corrupt(corruption) => corrupt(data, *corruption, random::draw(seed, hit)),
                _ => {}
            }
        }
        Ok(())
    }

    /// Applies the faults to the data of a write. `old` returns the range's current content, with zeros for holes.
    /// `past` returns its earlier content, for `Corruption::Stale`.
    pub fn damage_write(
        &self,
        mut data: Vec<u8>,
        old: impl Fn() -> Result<Vec<u8>, Errno>,
        past: impl Fn() -> Result<Vec<u8>, Errno>,
    ) -> Result<Damaged, Errno> {
        let mut elsewhere = Vec::new();
        for (effect, seed, hit) in self.effects() {
            match effect {
                Effect::ShortBytes(most) => data.truncate(usize::try_from(*most).unwrap_or(usize::MAX)),
                Effect::Corrupt(Corruption::Stale) => revert_unwritten(&mut data, &past()?, |_| false),
                Effect::Corrupt(corruption) => corrupt(&mut data, *corruption, random::draw(seed, hit)),
                Effect::Lost => revert_unwritten(&mut data, &old()?, |_| false),
                Effect::TornBytes(first) => {
                    revert_unwritten(&mut data, &old()?, |index| (index as u64) < *first)
                }
                Effect::TornParts(parts) => revert_unwritten(&mut data, &old()?, |index| {
                    parts.iter().any(|(start, end)| (*start..*end).contains(&(index as u64)))
                }),
                Effect::TornSectors(lost) => {
                    let seed = random::draw(seed, hit);
                    revert_unwritten(&mut data, &old()?, |index| {
                        random::fraction(seed, (index / SECTOR_BYTES) as u64) >= *lost
                    });
                }
                Effect::MisdirectedBytes(distance) => {
                    elsewhere.push((self.call.offset.saturating_add(*distance), data.clone()));
                    revert_unwritten(&mut data, &old()?, |_| false);
                }
                _ => {}
            }
        }

        let length = data.len();
        let parts = std::iter::once((self.call.offset, data)).chain(elsewhere).collect();
        Ok(Damaged { parts, length })
    }
}

/// Reverts `data` to `old`, except at the indices that `is_written` selects.
fn revert_unwritten(data: &mut [u8], old: &[u8], is_written: impl Fn(usize) -> bool) {
    let bytes = data.iter_mut().zip(old).enumerate();
    bytes.filter(|(index, _)| !is_written(*index)).for_each(|(_, (new, old))| *new = *old);
}

fn corrupt(data: &mut [u8], corruption: Corruption, seed: u64) {
    match corruption {
        Corruption::Zeros => data.fill(0),
        // Nothing to do: the caller has already substituted the stale data.
        Corruption::Stale => {}
        Corruption::Random => {
            for (number, bytes) in data.chunks_mut(8).enumerate() {
                bytes.copy_from_slice(
                    random::draw(seed, number as u64).to_le_bytes().get(..bytes.len()).unwrap_or_default(),
                );
            }
        }
        Corruption::Bit => {
            let bit = random::draw(seed, 0) % (data.len() as u64 * 8).max(1);
            if let Some(byte) = usize::try_from(bit / 8).ok().and_then(|index| data.get_mut(index)) {
                *byte ^= 1 << (bit % 8);
            }
        }
    }
}
