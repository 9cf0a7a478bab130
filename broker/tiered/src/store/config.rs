//! Builds the client of an object store from its URL and options.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreScheme};
use url::Url;

/// The location and client settings of the object store.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoreConfig {
    /// `s3://`, `gs://`, `az://` or `file://` with a path, or an absolute path.
    pub url: String,
    /// The store's options, such as `endpoint` and `access.key.id`. They override the environment.
    pub options: BTreeMap<String, String>,
    /// The time after which a request that makes no progress fails.
    pub timeout: Duration,
}

/// The options are left out, because they hold secrets.
impl std::fmt::Debug for StoreConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreConfig").field("url", &self.url).finish_non_exhaustive()
    }
}

/// An invalid store configuration, detected without contacting the store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreConfigError {
    /// The URL is malformed or has an unsupported scheme.
    #[error("s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or an absolute path is expected")]
    Url,
    /// The URL has a password, query or fragment. These are rejected because they could leak a secret into the logs.
    #[error("it must have no password, query or fragment. Credentials are options")]
    SecretInUrl,
    /// This kind of store has no option of that name.
    #[error("{kind} has no such option")]
    UnknownOption {
        /// The kind of store.
        kind: &'static str,
        /// The name of the unknown option.
        name: String,
    },
    /// An option or environment variable that names the store's server is no HTTP URL.
    #[error("http://HOST:PORT or https://HOST:PORT is expected")]
    Endpoint {
        /// The name of the option or variable.
        name: String,
    },
    /// An option or environment variable that is sent with each request has a character that cannot be sent.
    #[error("only printable ASCII characters without spaces are allowed")]
    Unprintable {
        /// The name of the option or variable.
        name: String,
    },
    /// The client refused the options.
    #[error("{0}")]
    Client(String),
}

/// An object store client, and the path prefix of all objects.
#[derive(Debug)]
pub(super) struct Backend {
    pub(super) objects: Arc<dyn ObjectStore>,
    pub(super) root: Path,
    /// The filesystem path of `root`, for a filesystem store.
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
        match scheme {
            ObjectStoreScheme::Local => self.directory(&url, root),
            #[cfg(feature = "cloud")]
            _ => Ok(Backend { objects: self.cloud_client(&scheme, &url)?, root, directory: None }),
            #[cfg(not(feature = "cloud"))]
            _ => Err(StoreConfigError::Client(
                "this build supports only a directory, because it lacks the cargo feature `cloud`".to_owned(),
            )),
        }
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
}

#[cfg(all(test, feature = "cloud"))]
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
    fn a_configured_endpoint_also_replaces_the_one_for_s3_in_the_environment() {
        use object_store::aws::AmazonS3ConfigKey;
        for name in ["endpoint", "AWS_ENDPOINT_URL"] {
            let options = [(name.to_owned(), "http://127.0.0.1:9".to_owned())].into_iter().collect();
            let config =
                StoreConfig { url: "s3://bucket".to_owned(), options, timeout: Duration::from_secs(1) };
            let expected = (AmazonS3ConfigKey::S3Endpoint, "http://127.0.0.1:9".to_owned());
            assert!(config.options("S3", Vec::new()).unwrap().contains(&expected), "{name}");
        }
    }

    #[test]
    fn what_is_sent_with_a_request_is_trimmed_or_named() {
        use object_store::aws::AmazonS3ConfigKey;
        let parse = |options: &[(&str, &str)], variable: (&str, &str)| {
            let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
            let config =
                StoreConfig { options: options.iter().map(owned).collect(), ..StoreConfig::default() };
            let parsed = config.options::<AmazonS3ConfigKey>("S3", vec![owned(&variable)]);
            parsed.map(|parsed| parsed.iter().any(|(_, value)| value == "a"))
        };
        for name in ["AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN", "AWS_REGION", "AWS_DEFAULT_REGION"] {
            assert_eq!(parse(&[], (name, " a\r\n")), Ok(true), "{name}");
            for value in ["a\nb", "a b", "\u{7f}", "\u{e4}"] {
                let named = Err(StoreConfigError::Unprintable { name: name.to_owned() });
                assert_eq!(parse(&[], (name, value)), named);
                assert_eq!(parse(&[(name, value)], ("AWS_UNKNOWN", value)), named);
                assert_eq!(parse(&[(name, "a")], (name, value)), Ok(true), "{name} is overridden");
            }
        }
    }

    #[test]
    fn a_configured_key_is_not_sent_with_the_environments_token() {
        use object_store::aws::AmazonS3ConfigKey;
        for (option, has_token) in [("access.key.id", false), ("region", true)] {
            let config = StoreConfig {
                options: [(option.to_owned(), "a".to_owned())].into(),
                ..StoreConfig::default()
            };
            let options =
                config.options("S3", vec![("AWS_SESSION_TOKEN".to_owned(), "t".to_owned())]).unwrap();
            assert_eq!(options.contains(&(AmazonS3ConfigKey::Token, "t".to_owned())), has_token, "{option}");
        }
    }

    #[test]
    fn a_configured_credential_replaces_those_of_the_environment() {
        use object_store::azure::AzureConfigKey;
        let variables = ["AZURE_STORAGE_TOKEN", "AZURE_FEDERATED_TOKEN_FILE", "AZURE_STORAGE_ACCOUNT_NAME"];
        for (option, kept) in [("access.key", 1), ("sas.key", 1), ("client.secret", 1), ("client.id", 3)] {
            let options = [(option.to_owned(), "own".to_owned())].into();
            let variables = variables.map(|name| (name.to_owned(), "other".to_owned())).to_vec();
            let config = StoreConfig { options, ..StoreConfig::default() };
            let options = config.options::<AzureConfigKey>("Azure", variables).unwrap();
            assert_eq!(options.iter().filter(|(_, value)| value == "other").count(), kept, "{option}");
        }
    }

    #[test]
    fn a_region_must_fit_a_host_name_unless_there_is_an_endpoint() {
        let refused = backend("s3://bucket", &[("region", "<region>")]).unwrap_err();
        assert_eq!(refused.to_string(), "the value of region cannot be part of a host name");
        backend("s3://bucket", &[("region", "<region>"), ("endpoint", "http://127.0.0.1:9")]).unwrap();
    }

    #[test]
    fn an_endpoint_that_the_client_cannot_parse_is_named() {
        for endpoint in ["http://127.0.0.1:9/<bucket>", "http://127.0.0.1:9/{bucket}", "http:///127.0.0.1:9"]
        {
            let refused = backend("s3://bucket", &[("endpoint", endpoint)]).unwrap_err();
            assert_eq!(refused, StoreConfigError::Endpoint { name: "endpoint".to_owned() }, "{endpoint}");
        }
    }

    #[test]
    fn connecting_may_take_as_long_as_a_request() {
        use object_store::aws::AmazonS3ConfigKey;
        let config = StoreConfig { timeout: Duration::from_secs(30), ..StoreConfig::default() };
        let key = AmazonS3ConfigKey::Client(object_store::ClientConfigKey::ConnectTimeout);
        assert!(config.options("S3", Vec::new()).unwrap().contains(&(key, "30000ms".to_owned())));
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
