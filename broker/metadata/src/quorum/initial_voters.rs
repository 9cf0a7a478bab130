//! The initial voters, as `format` records them in the metadata log directory, in Kafka's file and format
//! (KIP-853).

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use wire::batch::{Batch, Batches};
use wire::ids::BrokerId;
use wire::records::metadata::VotersRecord;

use super::format::pair::Kind;
use super::metadata_log::{Snapshot, SnapshotId};
use super::voter_records::control_records;
use super::{Folder, Voter};
use crate::image::MetadataImage;

/// The file name of the bootstrap snapshot, at offset 0.
pub(super) const FILE: &str = "00000000000000000000-0000000000.checkpoint";

/// Writes the initial voters to the bootstrap snapshot. The map is empty for a controller that will be added to an
/// existing quorum.
///
/// # Errors
/// When the directory cannot be made or written.
pub fn record_initial_voters(folder: &Folder, initial_voters: &BTreeMap<BrokerId, Voter>) -> io::Result<()> {
    folder.create()?;
    let log_dir = folder.directory();
    let voters = control_records(initial_voters.iter().map(|(id, voter)| (*id, voter)));
    let snapshot = Snapshot::new(SnapshotId::default(), &MetadataImage::default(), &voters, 0);
    let written = log_dir.join(FILE).with_extension("checkpoint.part");
    let mut file = File::create(&written)?;
    file.write_all(&snapshot.bytes)?;
    file.sync_all()?;
    fs::rename(written, log_dir.join(FILE))?;
    File::open(log_dir)?.sync_all()
}

/// The recorded initial voters, if any.
///
/// # Errors
/// When the file cannot be read, or is damaged.
pub fn recorded_initial_voters(log_dir: &Path) -> io::Result<Option<BTreeMap<BrokerId, Voter>>> {
    let path = log_dir.join(FILE);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged", path.display()));
    let intact = |batch: Result<Batch, _>| batch.ok().filter(|batch| batch.verify_crc().is_ok());
    let batches: Vec<_> = Batches::new(bytes.into()).map_while(intact).collect();
    match batches.iter().find_map(VotersRecord::in_batch) {
        Some(record) => voters_of(record).ok_or_else(damaged).map(Some),
        // A missing voters record is not corruption: for a static quorum, Kafka 4.4 writes only metadata records.
        None if batches.iter().any(|batch| !batch.header.attributes.is_control()) => Ok(None),
        None => Err(damaged()),
    }
}

/// The voters of a control record; `None` if one has no endpoint.
pub(super) fn voters_of(record: VotersRecord) -> Option<BTreeMap<BrokerId, Voter>> {
    let voters = record.voters.into_iter().map(|voter| {
        let endpoint = voter.endpoints.into_iter().next()?;
        let directory = voter.voter_directory_id.0;
        let listener = endpoint.name;
        let host = endpoint.host;
        let port = endpoint.port;
        Some((voter.voter_id, Voter { directory, listener, host, port }))
    });
    voters.collect()
}

/// Whether a Plimsoll controller has run in this directory. If so, its log defines the voters.
#[must_use]
pub fn has_begun(log_dir: &Path) -> bool {
    Kind::all_files().any(|name| log_dir.join(name).exists())
}

/// Whether this directory contains the metadata log of an Apache Kafka controller. That log must be imported, because
/// bootstrapping a new quorum here would start with empty cluster metadata.
#[must_use]
pub fn has_kafkas_log(log_dir: &Path) -> bool {
    // Recognize Kafka's segments, indexes and snapshots by the 20-digit offset in their names. Ignore the
    // bootstrap snapshot (`FILE`), which exists in a freshly formatted directory too.
    let is_kafkas = |name: &str| {
        let has_offset = name.bytes().take_while(u8::is_ascii_digit).count() == 20;
        (has_offset && !name.starts_with(FILE))
            || name.starts_with("quorum-state")
            || name == "leader-epoch-checkpoint"
    };
    fs::read_dir(log_dir)
        .into_iter()
        .flatten()
        .flatten()
        .any(|entry| is_kafkas(&entry.file_name().to_string_lossy()))
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    /// The output of Apache Kafka 4.3's `kafka-storage format --initial-controllers`.
    const KAFKAS: &str = "\
        0000000000000000000000ce00000000029cb8a5ff002000000002000001a28a1e3153000001a28a1e3153ffffffffff\
        ffffffffffffffffff000000032a0000000800000003160000000001a28a1e310a00001e00000208000000050a000000\
        010000ea010000040800000006d40100000300000001000000000000000000000000000001f9020b434f4e54524f4c4c\
        45520a3132372e302e302e314af90000000001000000000002000000000000000000000000000001fa020b434f4e5452\
        4f4c4c45520a6c6f63616c686f73744afa00000000010000000000000000000000030000003f0000000002b070712600\
        2000000000000001a28a1e3179000001a28a1e3179ffffffffffffffffffffffffffff000000011a0000000800000004\
        0600000000";

    #[test]
    fn reads_the_voters_from_kafka_storage_format() {
        let log_dir = tempfile::tempdir().unwrap();
        assert_eq!(recorded_initial_voters(log_dir.path()).unwrap(), None);
        let bytes =
            (0..KAFKAS.len()).step_by(2).map(|at| u8::from_str_radix(&KAFKAS[at..at + 2], 16).unwrap());
        let mut bytes: Vec<u8> = bytes.collect();
        fs::write(log_dir.path().join(FILE), &bytes).unwrap();
        let voter = |directory, host: &str, port| {
            let directory = Uuid::from_u128(directory);
            let listener = "CONTROLLER".to_owned();
            Voter { directory, listener, host: host.to_owned(), port }
        };
        let expected: BTreeMap<_, _> = [
            (BrokerId(1), voter(0x1f9, "127.0.0.1", 19193)),
            (BrokerId(2), voter(0x1fa, "localhost", 19194)),
        ]
        .into();
        assert_eq!(recorded_initial_voters(log_dir.path()).unwrap(), Some(expected.clone()));

        let folder = Folder::created_in(log_dir.path());
        record_initial_voters(&folder, &expected).unwrap();
        assert_eq!(recorded_initial_voters(folder.directory()).unwrap(), Some(expected));

        bytes[150] ^= 1;
        fs::write(log_dir.path().join(FILE), &bytes).unwrap();
        let error = recorded_initial_voters(log_dir.path()).unwrap_err().to_string();
        assert!(error.contains("checkpoint is damaged"), "{error}");
    }
}
