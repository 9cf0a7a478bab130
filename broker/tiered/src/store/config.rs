//! Builds the client of an object store from its URL and options.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreScheme, RetryConfig};
use url::Url;

/// The place of the remote objects.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoreConfig {
    /// `s3://`, `gs://`, `az://` or `file://` with a path, or an absolute path.
    pub url: String,
    /// The store's options, such as `endpoint` and `access.key.id`. They override the environment.
    pub options: BTreeMap<String, String>,
    /// The timeout of each request.
    pub timeout: Duration,
}

/// The options are left out, because they hold secrets.
impl std::fmt::Debug for StoreConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreConfig").field("url", &self.url).finish_non_exhaustive()
    }
}

/// Why a store cannot be used, as far as that shows without a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreConfigError {
    /// The URL is of no known kind.
    #[error("s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or an absolute path is expected")]
    Url,
    /// The URL would show a secret in logs.
    #[error("it must have no password, query or fragment. Credentials are options")]
    SecretInUrl,
    /// This kind of store has no option of that name.
    #[error("{kind} has no such option")]
    UnknownOption {
        /// The kind of store.
        kind: &'static str,
        /// The option.
        name: String,
    },
    /// The client refused the options.
    #[error("{0}")]
    Client(String),
}

/// A client, and the place of the objects in its store.
#[derive(Debug)]
pub(super) struct Backend {
    pub(super) objects: Arc<dyn ObjectStore>,
    pub(super) root: Path,
    /// The same as `root`, if the store is a directory.
    pub(super) directory: Option<PathBuf>,
}

impl StoreConfig {
    /// Checks the URL and the options. It makes no request.
    ///
    /// # Errors
    /// When they are not valid.
    pub fn check(&self) -> Result<(), StoreConfigError> {
        self.backend().map(drop)
    }

    pub(super) fn backend(&self) -> Result<Backend, StoreConfigError> {
        let url = Url::from_file_path(&self.url)
            .or_else(|()| Url::parse(&self.url))
            .map_err(|_| StoreConfigError::Url)?;
        if url.password().is_some() || url.query().is_some() || url.fragment().is_some() {
            return Err(StoreConfigError::SecretInUrl);
        }
        let (scheme, root) = ObjectStoreScheme::parse(&url).map_err(|_| StoreConfigError::Url)?;
        // A failed operation is repeated as a whole, so the client need not try for long.
        let retry = RetryConfig { max_retries: 2, retry_timeout: self.timeout, ..RetryConfig::default() };
        macro_rules! cloud {
            ($builder:ty, $kind:literal) => {{
                let builder = <$builder>::from_env().with_url(url.as_str()).with_retry(retry);
                let options = self.options($kind)?.into_iter();
                let built =
                    options.fold(builder, |builder, (key, value)| builder.with_config(key, value)).build();
                Arc::new(built.map_err(|error| StoreConfigError::Client(error.to_string()))?)
            }};
        }
        let objects: Arc<dyn ObjectStore> = match scheme {
            ObjectStoreScheme::AmazonS3 => cloud!(AmazonS3Builder, "S3"),
            ObjectStoreScheme::GoogleCloudStorage => {
                cloud!(GoogleCloudStorageBuilder, "Google Cloud Storage")
            }
            ObjectStoreScheme::MicrosoftAzure => cloud!(MicrosoftAzureBuilder, "Azure Blob Storage"),
            ObjectStoreScheme::Local => return self.directory(&url, root),
            _ => return Err(StoreConfigError::Url),
        };
        Ok(Backend { objects, root, directory: None })
    }

    fn directory(&self, url: &Url, root: Path) -> Result<Backend, StoreConfigError> {
        if let Some(name) = self.options.keys().next() {
            return Err(StoreConfigError::UnknownOption { kind: "a directory", name: name.clone() });
        }
        let directory = url.to_file_path().map_err(|()| StoreConfigError::Url)?;
        Ok(Backend {
            objects: Arc::new(LocalFileSystem::new().with_fsync(true)),
            root,
            directory: Some(directory),
        })
    }

    /// The options as the client names them, after those that follow from other settings.
    fn options<K: FromStr>(&self, kind: &'static str) -> Result<Vec<(K, String)>, StoreConfigError> {
        let mut implied = vec![("timeout", format!("{}ms", self.timeout.as_millis()))];
        if self.options.iter().any(|(name, value)| name.contains("endpoint") && value.starts_with("http://"))
        {
            implied.push(("allow_http", "true".to_owned()));
        }
        let given = self.options.iter().map(|(name, value)| (name.as_str(), value.trim().to_owned()));
        let parse = |(name, value): (&str, String)| match name.replace('.', "_").to_ascii_lowercase().parse()
        {
            Ok(key) => Ok((key, value)),
            Err(_) => Err(StoreConfigError::UnknownOption { kind, name: name.to_owned() }),
        };
        implied.into_iter().chain(given).map(parse).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backend(url: &str, options: &[(&str, &str)]) -> Result<Backend, StoreConfigError> {
        let options = options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        StoreConfig { url: url.to_owned(), options, timeout: Duration::from_secs(1) }.backend()
    }

    #[test]
    fn each_kind_of_store_is_built_from_its_url() {
        let endpoint = "http://127.0.0.1:9";
        let s3 = [("endpoint", endpoint), ("access.key.id", "a"), ("SECRET_ACCESS_KEY", "b")];
        let azure = [("endpoint", endpoint), ("account.name", "a"), ("access.key", "Yg==")];
        let key = r#"{"gcs_base_url":"http://127.0.0.1:9","disable_oauth":true,"client_email":"","private_key":"","private_key_id":""}"#;
        let google = [("service.account.key", key)];
        for (url, options) in
            [("s3://bucket/a/b", &s3[..]), ("az://container/a/b", &azure), ("gs://bucket/a/b/", &google)]
        {
            assert_eq!(backend(url, options).unwrap().root.as_ref(), "a/b", "{url}");
        }
        for url in ["/mnt/cold tier", "/mnt/cold tier/", "file:///mnt/cold%20tier"] {
            assert_eq!(
                backend(url, &[]).unwrap().directory.unwrap(),
                PathBuf::from("/mnt/cold tier"),
                "{url}"
            );
        }
    }

    #[test]
    fn a_bad_url_or_option_is_named() {
        for url in [
            "",
            "bucket",
            "relative/path",
            "ftp://host/a",
            "memory:///",
            "s3://",
            "http://127.0.0.1:9/bucket",
        ] {
            assert_eq!(backend(url, &[]).unwrap_err(), StoreConfigError::Url, "{url}");
        }
        assert_eq!(backend("s3://key:secret@bucket", &[]).unwrap_err(), StoreConfigError::SecretInUrl);
        for (url, kind) in [("s3://bucket", "S3"), ("/mnt", "a directory")] {
            let expected = StoreConfigError::UnknownOption { kind, name: "chunk.size".to_owned() };
            assert_eq!(backend(url, &[("chunk.size", "1")]).unwrap_err(), expected);
        }
    }
}
