//! Reads and cross-checks a member's files without changing them.

use std::collections::BTreeMap;
use std::path::Path;

use super::disk::{Disk, ReadOnly};
use super::error::{Problem, SlotError};
use super::format::pair::{HEADER_BYTES, Kind, Pair};
use super::format::records::{Entry, IMPORTED_SNAPSHOT, LogId, Payload, StoredSnapshot, StoredVote};
use super::format::{decode, frames};
use super::{Checkpoint, Voter, initial_voters};

/// Lists the problems in a stopped controller's `__cluster_metadata-0` directory. Writes nothing.
#[must_use]
pub fn verify(directory: &Path) -> Vec<Problem> {
    let applied = Checkpoint::beside(directory).read();
    let mut problems = match Inspection::read(&ReadOnly(directory.to_owned()), applied) {
        Ok(found) => [found.damage, found.harmless].concat(),
        Err(error) => vec![error.into_problem()],
    };
    if initial_voters::has_begun(directory)
        && let Err(error) = initial_voters::recorded_initial_voters(directory)
    {
        let description = format!("cannot be read ({}); it is only needed for the first start", error.kind());
        problems.push(Problem { file: directory.join(initial_voters::FILE), description });
    }
    problems
}

/// Whether the directory holds metadata that a controller can start from. Writes nothing.
#[must_use]
pub fn is_intact(directory: &Path) -> bool {
    let found = Inspection::read(&ReadOnly(directory.to_owned()), Checkpoint::beside(directory).read());
    found.is_ok_and(|found| found.damage.is_empty() && !found.is_blank())
}

/// The capacity of the smallest of the log and snapshot files in `directory`; 0 if one is missing.
#[must_use]
pub fn capacity_bytes(directory: &Path) -> u64 {
    let names = [Kind::Log, Kind::Snapshot].into_iter().flat_map(|kind| [kind.file(0), kind.file(1)]);
    let lengths = names.map(|name| directory.join(name).metadata().map_or(0, |file| file.len()));
    lengths.min().unwrap_or_default().saturating_sub(HEADER_BYTES)
}

/// The readable content of a member's files.
#[derive(Debug)]
pub(super) struct Inspection {
    pub(super) vote_files: Pair,
    pub(super) log_files: Pair,
    pub(super) snapshot_files: Pair,
    pub(super) vote: Option<StoredVote>,
    pub(super) purged: Option<LogId>,
    pub(super) entries: Vec<Entry>,
    pub(super) snapshot: Option<StoredSnapshot>,
    /// Problems that may have caused a loss of Raft state. If this is not empty, the data read from the files must
    /// not be used.
    pub(super) damage: Vec<Problem>,
    /// Problems that are repaired automatically when the files are opened.
    pub(super) harmless: Vec<Problem>,
}

/// A file name and a description of what is wrong with the file.
type Fault = (String, String);

impl Inspection {
    /// Reads and checks the files. `applied` is the index of an entry that this member is known to have applied.
    pub(super) fn read(disk: &dyn Disk, applied: Option<u64>) -> Result<Self, SlotError> {
        let mut found = Self {
            vote_files: read_pair(disk, Kind::Vote)?,
            log_files: read_pair(disk, Kind::Log)?,
            snapshot_files: read_pair(disk, Kind::Snapshot)?,
            vote: None,
            purged: None,
            entries: Vec::new(),
            snapshot: None,
            damage: Vec::new(),
            harmless: Vec::new(),
        };
        found.vote_files.add_witness(&found.log_files);
        found.log_files.add_witness(&found.vote_files);

        let decoded = [found.decode_vote(), found.decode_log(), found.decode_snapshot()];
        let pairs = [&found.vote_files, &found.log_files, &found.snapshot_files];
        let mut faults: Vec<Fault> =
            pairs.iter().zip(decoded).filter_map(|(pair, decoded)| pair.damage().or(decoded.err())).collect();
        if faults.is_empty() {
            faults.extend(found.cross_check(applied));
        }

        let problem = |(name, description): Fault| Problem { file: disk.path(&name), description };
        if faults.is_empty() {
            let description =
                "is missing or has a damaged header; no state is lost, and start-up rebuilds it";
            let unmarked = pairs.into_iter().flat_map(Pair::unmarked_files);
            found.harmless = unmarked.map(|name| problem((name, description.to_owned()))).collect();
        }
        found.damage = faults.into_iter().map(problem).collect();
        Ok(found)
    }

    /// Returns an error if any file is damaged.
    pub(super) fn intact(self) -> Result<Self, SlotError> {
        self.damage.first().cloned().map_or(Ok(self), |problem| Err(problem.into()))
    }

    /// Whether the member has never voted or stored an entry.
    pub(super) fn is_blank(&self) -> bool {
        self.vote.is_none() && self.last().is_none()
    }

    /// The members in the newest readable membership.
    pub(super) fn members(&self) -> BTreeMap<u64, Voter> {
        let logged = self.entries.iter().rev().find_map(|entry| match &entry.payload {
            Payload::Membership(membership) => Some(membership),
            _ => None,
        });
        let newest = logged.or(self.snapshot.as_ref().map(|snapshot| &snapshot.meta.membership));
        newest.map(|membership| membership.nodes.clone()).unwrap_or_default()
    }

    /// Returns the last log id of the snapshot imported from Kafka. Returns `None` if there is no imported snapshot,
    /// or if this member has since voted or stored a log entry.
    pub(super) fn unconfirmed_import(&self) -> Option<LogId> {
        let has_voted = self.vote.is_some_and(|stored| stored.vote.voted_for.is_some());
        let imported = self.snapshot.as_ref().filter(|snapshot| snapshot.meta.name == IMPORTED_SNAPSHOT)?;
        imported.meta.last.filter(|_| !has_voted && self.entries.is_empty())
    }

    pub(super) fn snapshot_last(&self) -> Option<LogId> {
        self.snapshot.as_ref().and_then(|snapshot| snapshot.meta.last)
    }

    pub(super) fn last(&self) -> Option<LogId> {
        self.entries.last().map(|entry| entry.id).or(self.purged).max(self.snapshot_last())
    }

    fn decode_vote(&mut self) -> Result<(), Fault> {
        self.vote = decode_value(&self.vote_files, StoredVote::decode)?;
        Ok(())
    }

    fn decode_snapshot(&mut self) -> Result<(), Fault> {
        self.snapshot = decode_value(&self.snapshot_files, decode)?;
        Ok(())
    }

    fn decode_log(&mut self) -> Result<(), Fault> {
        let files = &self.log_files;
        let Some(value) = &files.value else { return Ok(()) };
        self.purged = decode_value(files, decode::<Option<LogId>>)?.flatten();
        let synced_bytes = files.mark.map(|_| files.durable().appended_bytes);
        let scan = frames::read(&value.rest, files.generation(), self.purged, synced_bytes);
        self.entries = scan.entries;
        if !scan.is_damaged {
            return Ok(());
        }
        let index = self.purged.map_or(0, |purged| purged.index + 1) + self.entries.len() as u64;
        let position = HEADER_BYTES + value.bytes.len() as u64 + scan.valid_bytes;
        let reason = format!("is damaged at byte {position}: entry {index} is unreadable or missing");
        Err((Kind::Log.file(files.generation()), reason))
    }

    /// Finds files that are valid by themselves but do not belong together.
    fn cross_check(&self, applied: Option<u64>) -> Option<Fault> {
        let next_file = |pair: &Pair| pair.kind.file(pair.generation() + 1);
        if self.log_files.value.is_none() && (!self.is_blank() || applied.is_some()) {
            return Some((Kind::Log.file(0), "and log.1 are missing or empty".to_owned()));
        }
        if let Some(purged) = self.purged.filter(|purged| Some(*purged) > self.snapshot_last()) {
            let reason =
                format!("is damaged or outdated: no snapshot covers the entries up to {}", purged.index);
            return Some((next_file(&self.snapshot_files), reason));
        }
        let term = self.vote.map_or(0, |stored| stored.vote.term);
        if let Some(last) = self.last().filter(|last| last.term > term) {
            let reason = format!("is damaged or outdated: it lacks the vote of term {}", last.term);
            return Some((next_file(&self.vote_files), reason));
        }
        let is_catching_up = self.vote.is_some_and(|stored| stored.floor > self.last());
        let applied =
            applied.filter(|index| !is_catching_up && Some(*index) > self.last().map(|id| id.index))?;
        let reason =
            format!("is an older copy: it ends before entry {applied}, which {} records", Checkpoint::FILE);
        Some((Kind::Log.file(self.log_files.generation()), reason))
    }
}

fn read_pair(disk: &dyn Disk, kind: Kind) -> Result<Pair, SlotError> {
    let read =
        |name: String| disk.read(&name).map_err(|error| SlotError::new("read", disk.path(&name), error));
    Ok(Pair::parse(kind, [read(kind.file(0))?.into(), read(kind.file(1))?.into()]))
}

/// Decodes the value stored in a file pair. An empty value, which a repair writes, decodes as `None`.
fn decode_value<T>(pair: &Pair, decode: impl Fn(&[u8]) -> Option<T>) -> Result<Option<T>, Fault> {
    let unknown = || (pair.kind.file(pair.generation()), "holds a record of an unknown format".to_owned());
    let value = pair.value.as_ref().filter(|value| !value.bytes.is_empty());
    value.map(|value| decode(&value.bytes).ok_or_else(unknown)).transpose()
}
