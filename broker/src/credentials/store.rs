//! Looks up credentials in the in-memory metadata image, so that a login needs no disk access.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use metadata::{METADATA_VERSION, MetadataImage};
use security::sasl::{Credentials, ScramHash};
use wire::records::metadata::{DelegationTokenRecord, UserScramCredentialRecord};

use super::bootstrap;
use super::login::token_settings;
use crate::config::{ConfigError, Properties};

type Images = Box<dyn Fn() -> Arc<MetadataImage> + Send + Sync>;

/// The SCRAM users and delegation tokens that a broker or a controller knows.
pub(crate) struct CredentialStore {
    /// The users from `plimsoll format --add-scram`. They can log in only until the cluster's metadata is loaded.
    /// After that only the metadata counts, so that deleting one of these users takes effect.
    first_users: Vec<UserScramCredentialRecord>,
    images: OnceLock<Images>,
}

impl CredentialStore {
    pub(crate) fn open(properties: &Properties, metadata_dir: &Path) -> Result<Arc<Self>, ConfigError> {
        token_settings(properties)?;
        bootstrap::read_features(metadata_dir)?;
        Ok(Arc::new(Self { first_users: bootstrap::read(metadata_dir)?, images: OnceLock::new() }))
    }

    /// Sets the function that supplies the latest metadata image. The store finds no credentials until this is
    /// called.
    pub(crate) fn follow(&self, images: impl Fn() -> Arc<MetadataImage> + Send + Sync + 'static) {
        self.images.get_or_init(|| Box::new(images));
    }
}

impl Credentials for CredentialStore {
    fn scram(&self, user: &str, hash: ScramHash) -> Option<Arc<UserScramCredentialRecord>> {
        let image = self.images.get()?();
        if image.feature(METADATA_VERSION) == 0 {
            let first =
                self.first_users.iter().rfind(|first| first.name == user && first.mechanism == hash as i8);
            return first.cloned().map(Arc::new);
        }
        image.access().credentials.get(&(user.to_owned(), hash as i8)).cloned()
    }

    fn token(&self, id: &str) -> Option<Arc<DelegationTokenRecord>> {
        self.images.get()?().access().tokens.get(id).cloned()
    }
}

impl fmt::Debug for CredentialStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CredentialStore").finish_non_exhaustive()
    }
}
