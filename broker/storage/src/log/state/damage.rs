//! The damaged offset ranges of a log. `plimsoll.damage` keeps them across restarts.

use std::fmt::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};

use wire::batch::BatchError;
use wire::ids::Offset;

use crate::FileError;
use crate::log::io;
use crate::log::names::{DAMAGE, Kind};
use crate::log::segment::batches::{Fault, Hole, UNREADABLE, overlap};

const VERSION: &str = "0";
/// The prefix of a damaged range's `reason` that marks it as caused by a power loss, also across restarts.
const UNSYNCED: &str = "not synced before an unclean stop: ";

/// A range of offsets whose records are unreadable or missing in this replica.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "offsets {} to {} are damaged in {} at byte {position}: {reason}",
    offsets.start, offsets.end.plus(-1), path.display()
)]
pub struct Damage {
    /// The segment file.
    pub path: PathBuf,
    /// The first unusable byte.
    pub position: u64,
    /// The affected offsets.
    pub offsets: Range<Offset>,
    /// The check that failed.
    pub reason: String,
    /// The batch error, if a single batch failed the check.
    pub(in crate::log) batch_error: Option<BatchError>,
    /// Whether the last attempt at a repair found no replica with these records.
    pub is_unrepairable: bool,
    /// Whether the disk has failed to read the records. Unlike wrong bytes, they may come back by themselves.
    pub is_unreadable: bool,
    /// Whether the producer state was computed without these damaged records. If so, it must be recomputed once they
    /// are repaired.
    pub(in crate::log) taints_producers: bool,
}

impl Damage {
    pub(in crate::log) fn new(path: PathBuf, hole: &Hole) -> Self {
        let position = hole.bytes.start;
        let offsets = hole.offsets.clone();
        let reason = hole.fault.to_string();
        let batch_error = if let Fault::Batch(error) = hole.fault { Some(error) } else { None };
        let is_unreadable = matches!(hole.fault, Fault::Unreadable(_));
        Self {
            path,
            position,
            offsets,
            reason,
            batch_error,
            is_unrepairable: false,
            is_unreadable,
            taints_producers: false,
        }
    }

    /// Creates the damage entry for a missing segment file that held `offsets`.
    pub(in crate::log) fn missing(dir: &Path, offsets: Range<Offset>) -> Self {
        let path = Kind::Log.path(dir, offsets.start);
        Self::new(path, &Hole { bytes: 0..0, offsets, fault: Fault::Missing })
    }

    pub(in crate::log) fn tainting(self) -> Self {
        Self { taints_producers: true, ..self }
    }

    pub(in crate::log) fn unsynced(self) -> Self {
        Self { reason: format!("{UNSYNCED}{}", self.reason), ..self }
    }

    pub(in crate::log) fn was_unsynced(&self) -> bool {
        self.reason.starts_with(UNSYNCED)
    }

    pub(in crate::log) fn log(&self) {
        tracing::error!(
            path = %self.path.display(), position = self.position, first_offset = %self.offsets.start,
            last_offset = %self.offsets.end.plus(-1), reason = self.reason,
            "damaged records: they are not served until they are repaired from another replica"
        );
    }

    fn parse(dir: &Path, line: &str) -> Option<Self> {
        let mut fields = line.splitn(6, ' ');
        let reason = fields.clone().last()?;
        Some(Self {
            offsets: Offset(fields.next()?.parse().ok()?)..Offset(fields.next()?.parse().ok()?),
            path: dir.join(fields.next()?),
            position: fields.next()?.parse().ok()?,
            taints_producers: fields.next()?.parse().ok()?,
            reason: fields.next()?.to_owned(),
            is_unreadable: reason.starts_with(UNREADABLE),
            batch_error: None,
            is_unrepairable: false,
        })
    }
}

/// Disjoint damaged ranges, ordered by offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DamageList(pub(crate) Vec<Damage>);

impl DamageList {
    pub(crate) fn find(&self, offsets: &Range<Offset>) -> Option<&Damage> {
        self.0.iter().find(|damage| overlap(&damage.offsets, offsets))
    }

    /// The first offset from `offset` on that is not damaged.
    pub(crate) fn end_of_run(&self, offset: Offset) -> Offset {
        self.0
            .iter()
            .fold(offset, |end, damage| if damage.offsets.contains(&end) { damage.offsets.end } else { end })
    }

    /// Whether `offsets` overlaps a damaged range that was skipped when the producer state was computed.
    pub(crate) fn taints(&self, offsets: &Range<Offset>) -> bool {
        self.0.iter().any(|damage| damage.taints_producers && overlap(&damage.offsets, offsets))
    }

    /// Notes that the producer state was computed without the damaged ranges that overlap `offsets`.
    pub(crate) fn taint(&mut self, offsets: &Range<Offset>) {
        for damage in self.0.iter_mut().filter(|damage| overlap(&damage.offsets, offsets)) {
            damage.taints_producers = true;
        }
    }

    /// Adds `damage` to the list, merging it with any ranges that it overlaps. Returns true if it includes offsets
    /// that were not yet known to be damaged.
    pub(crate) fn add(&mut self, mut damage: Damage) -> bool {
        let offsets = damage.offsets.clone();
        let mut is_new = true;
        for known in self.0.extract_if(.., |known| overlap(&known.offsets, &offsets)) {
            damage.offsets.start = damage.offsets.start.min(known.offsets.start);
            damage.offsets.end = damage.offsets.end.max(known.offsets.end);
            damage.taints_producers |= known.taints_producers;
            damage.is_unreadable |= known.is_unreadable;
            is_new = damage.offsets != known.offsets;
            damage.is_unrepairable = false;
            if !is_new {
                damage = Damage { taints_producers: damage.taints_producers, ..known };
            }
        }
        let at = self.0.partition_point(|known| known.offsets.start < damage.offsets.start);
        self.0.insert(at, damage);
        debug_assert!(self.0.is_sorted_by_key(|it| it.offsets.start), "damaged ranges out of order");
        is_new
    }

    /// The damage that lies within `offsets`.
    pub(crate) fn within(&self, offsets: Range<Offset>) -> Self {
        let clip = |damage: &Damage| Damage {
            offsets: damage.offsets.start.max(offsets.start)..damage.offsets.end.min(offsets.end),
            ..damage.clone()
        };
        Self(self.0.iter().filter(|damage| overlap(&damage.offsets, &offsets)).map(clip).collect())
    }

    pub(crate) fn end_offset(&self) -> Offset {
        self.0.last().map_or(Offset(0), |damage| damage.offsets.end)
    }

    /// Loads `plimsoll.damage`. A corrupt file is ignored, since readers and the scrubber will find the damage
    /// again.
    pub(crate) fn load(dir: &Path) -> Result<Self, FileError> {
        let path = dir.join(DAMAGE);
        let Some(content) = io::read(&path)? else { return Ok(Self::default()) };
        Ok(Self::parse(dir, &String::from_utf8_lossy(&content)).unwrap_or_else(|| {
            tracing::warn!(path = %path.display(), "the list of damaged ranges is unreadable and is rebuilt");
            Self::default()
        }))
    }

    fn parse(dir: &Path, content: &str) -> Option<Self> {
        let (_, lines) = content.split_once('\n').filter(|(first, lines)| *first == heading(lines))?;
        lines.lines().map(|line| Damage::parse(dir, line)).collect::<Option<_>>().map(Self)
    }

    pub(crate) fn save(&self, dir: &Path) -> Result<(), FileError> {
        let path = dir.join(DAMAGE);
        if self.0.is_empty() {
            return io::remove(&path).and_then(|()| io::sync_dir(dir));
        }
        let mut lines = String::new();
        for Damage { path, position, offsets: Range { start, end }, reason, taints_producers, .. } in &self.0
        {
            let name = path.file_name().unwrap_or_default().display();
            // Writing to a String cannot fail.
            let _ = writeln!(lines, "{start} {end} {name} {position} {taints_producers} {reason}");
        }
        io::replace(&path, format!("{}\n{lines}", heading(&lines)).as_bytes())
    }
}

/// The file's first line: the format version and the CRC of the rest.
fn heading(lines: &str) -> String {
    format!("{VERSION} {:08x}", crc_fast::crc32_iscsi(lines.as_bytes()))
}
