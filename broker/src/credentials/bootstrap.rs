//! The SCRAM users of `format --add-scram`. They are a cluster's first credentials, and let controllers
//! authenticate each other before there is a quorum.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use metadata::quorum::has_begun;
use wire::batch::{BatchBuilder, Batches, Record};
use wire::ids::Offset;
use wire::records::metadata::{MetadataRecord, UserScramCredentialRecord};

use crate::config::ConfigError;

/// One record batch of metadata records, each of which has a version.
const FILE: &str = "bootstrap-credentials";
const BYTES_MAX: usize = 64 << 20;

fn path(metadata_dir: &Path) -> PathBuf {
    metadata_dir.join(FILE)
}

/// Replaces the file, which only its owner may read.
pub(crate) fn write(metadata_dir: &Path, users: &[UserScramCredentialRecord]) -> io::Result<()> {
    let mut batch = BatchBuilder::new(Offset(0));
    for user in users {
        batch.append(0, None, Some(&MetadataRecord::from(user.clone()).encode()));
    }
    fs::create_dir_all(metadata_dir)?;
    let partial = path(metadata_dir).with_extension("part");
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
    file.write_all(&batch.build())?;
    file.sync_all()?;
    fs::rename(partial, path(metadata_dir))?;
    File::open(metadata_dir)?.sync_all()
}

/// The users, or none if there is no file. A controller that has run before starts without a damaged file.
pub(crate) fn read(metadata_dir: &Path) -> Result<Vec<UserScramCredentialRecord>, ConfigError> {
    let path = path(metadata_dir);
    let cause = match fs::read(&path).map(decode) {
        Ok(Some(users)) => return Ok(users),
        Ok(None) => "it is damaged".to_owned(),
        // A directory that cannot be used is reported where it is opened.
        Err(_) if !path.exists() => return Ok(Vec::new()),
        Err(error) => error.to_string(),
    };
    if has_begun(&metadata_dir.join("__cluster_metadata-0")) {
        tracing::warn!(path = %path.display(), cause, "cannot read the first SCRAM users; only a new quorum needs them");
        return Ok(Vec::new());
    }
    let reason = format!(
        "cannot read {FILE} there: {cause}. Repeat `plimsoll format --ignore-formatted --add-scram ...`"
    );
    Err(ConfigError::new("metadata.log.dir", &metadata_dir.to_string_lossy(), reason))
}

fn decode(bytes: Vec<u8>) -> Option<Vec<UserScramCredentialRecord>> {
    let batch = Batches::new(bytes.into()).next()?.ok()?;
    batch.verify_crc().ok()?;
    let user = |record: Record| match MetadataRecord::decode(&record.value?).ok()? {
        MetadataRecord::UserScramCredential(user) => Some(user),
        _ => None,
    };
    batch.records(BYTES_MAX).ok()?.into_iter().map(user).collect()
}
