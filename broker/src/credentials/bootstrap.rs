//! Stores the bootstrap metadata records that `plimsoll format` creates: the feature levels and the `--add-scram`
//! users. Controllers also need these users to authenticate each other before there is a quorum.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use metadata::quorum::has_begun;
use metadata::quorum::migration::kafkas_first_records;
use wire::batch::{BatchBuilder, Batches, Record};
use wire::ids::{Offset, QUORUM_DIRECTORY};
use wire::records::metadata::{FeatureLevelRecord, MetadataRecord, UserScramCredentialRecord};

use crate::config::ConfigError;

const BYTES_MAX: usize = 64 << 20;

/// A file that holds a single batch of versioned metadata records.
struct RecordFile {
    name: &'static str,
    /// The `plimsoll format` options that create this file.
    flags: &'static str,
}

const USERS: RecordFile = RecordFile { name: "bootstrap-credentials", flags: "--add-scram" };
const FEATURES: RecordFile = RecordFile { name: "bootstrap-features", flags: "--release-version" };

pub(crate) fn write(metadata_dir: &Path, users: &[UserScramCredentialRecord]) -> io::Result<()> {
    USERS.write(metadata_dir, users)
}

pub(crate) fn read(metadata_dir: &Path) -> Result<Vec<UserScramCredentialRecord>, ConfigError> {
    USERS.read(metadata_dir, |record| match record {
        MetadataRecord::UserScramCredential(user) => Some(user),
        _ => None,
    })
}

pub(crate) fn write_features(metadata_dir: &Path, levels: &[FeatureLevelRecord]) -> io::Result<()> {
    FEATURES.write(metadata_dir, levels)
}

pub(crate) fn read_features(metadata_dir: &Path) -> Result<Vec<FeatureLevelRecord>, ConfigError> {
    FEATURES.read(metadata_dir, |record| match record {
        MetadataRecord::FeatureLevel(level) => Some(level),
        _ => None,
    })
}

impl RecordFile {
    /// Replaces the file's content with `records`. The new file is readable only by its owner.
    fn write<T: Clone + Into<MetadataRecord>>(&self, metadata_dir: &Path, records: &[T]) -> io::Result<()> {
        let mut batch = BatchBuilder::new(Offset(0));
        for record in records {
            batch.append(0, None, Some(&record.clone().into().encode()));
        }
        fs::create_dir_all(metadata_dir)?;
        let path = metadata_dir.join(self.name);
        let partial = path.with_extension("part");
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
        file.write_all(&batch.build())?;
        file.sync_all()?;
        fs::rename(partial, path)?;
        File::open(metadata_dir)?.sync_all()
    }

    /// Reads the records. If the file is missing, falls back to the bootstrap records of `kafka-storage format`. If
    /// the controller has run before, a damaged file counts as empty, because only a new quorum needs the records.
    fn read<T>(
        &self,
        metadata_dir: &Path,
        select: fn(MetadataRecord) -> Option<T>,
    ) -> Result<Vec<T>, ConfigError> {
        let Self { name, flags } = self;
        let path = metadata_dir.join(name);
        let cause = match fs::read(&path).map(|bytes| decode(bytes, select)) {
            Ok(Some(records)) => return Ok(records),
            Ok(None) => "it is damaged".to_owned(),
            // Fall back to Kafka's bootstrap records if the file is missing. `exists` is also false if the directory
            // is inaccessible, but that error is reported when the directory is opened.
            Err(_) if !path.exists() => {
                return Ok(kafkas_first_records(metadata_dir).filter_map(select).collect());
            }
            Err(error) => error.to_string(),
        };
        if has_begun(&metadata_dir.join(QUORUM_DIRECTORY)) {
            tracing::warn!(path = %path.display(), cause, "cannot read a cluster's first records; only a new quorum needs them");
            return Ok(Vec::new());
        }
        let reason = format!(
            "cannot read {name} there: {cause}. Repeat `plimsoll format --ignore-formatted {flags} ...`"
        );
        Err(ConfigError::new("metadata.log.dir", &metadata_dir.to_string_lossy(), reason))
    }
}

fn decode<T>(bytes: Vec<u8>, select: fn(MetadataRecord) -> Option<T>) -> Option<Vec<T>> {
    let batch = Batches::new(bytes.into()).next()?.ok()?;
    batch.verify_crc().ok()?;
    let decode = |record: Record| select(MetadataRecord::decode(&record.value?).ok()?);
    batch.records(BYTES_MAX).ok()?.into_iter().map(decode).collect()
}
