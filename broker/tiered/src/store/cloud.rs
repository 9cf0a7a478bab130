//! Builds the client of S3, Google Cloud Storage or Azure Blob Storage.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{ObjectStore, ObjectStoreScheme, RetryConfig};
use url::Url;

use super::http::Connector;
use super::{StoreConfig, StoreConfigError};

/// The client's timeout, which limits a request's total time and cannot be turned off by an option. `Store` has
/// its own, which limits the time without progress.
const TOTAL_TIMEOUT: &str = "365days";
/// The time from its start for which the client retries a request, or continues an interrupted download. A retry is
/// not signed again, and signatures expire.
const RETRY_TIMEOUT: Duration = Duration::from_mins(5);

/// The ends of the names of the options that hold the URL of the store's server.
const ENDPOINT_SUFFIXES: [&str; 4] = ["endpoint", "endpoint_url", "endpoint_url_s3", "base_url"];
/// The variables that the S3 client reads instead, the first one first.
const S3_ENDPOINT_VARIABLES: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
/// The ends of the client's names for the settings that it puts into a header or a host name. It panics on a request
/// if one has a character that cannot be there.
const SENT_SUFFIXES: [&str; 4] = ["access_key_id", "token", "region", "account_name"];
/// Those of them that are part of the default endpoint.
const HOST_SUFFIXES: [&str; 2] = ["region", "account_name"];
/// The client's names for the credentials of Azure and Google. It prefers them in an order of its own, wherever
/// they come from.
const CREDENTIALS: [&str; 9] = [
    "azure_storage_account_key",
    "azure_storage_client_secret",
    "azure_storage_sas_key",
    "azure_storage_token",
    "azure_federated_token_file",
    "google_application_credentials",
    "google_bearer_token",
    "google_service_account",
    "google_service_account_key",
];

impl StoreConfig {
    pub(super) fn cloud_client(
        &self,
        scheme: &ObjectStoreScheme,
        url: &Url,
    ) -> Result<Arc<dyn ObjectStore>, StoreConfigError> {
        // Allow only a few retries in the client, because callers retry the whole operation.
        let retry = RetryConfig { max_retries: 2, retry_timeout: RETRY_TIMEOUT, ..RetryConfig::default() };
        macro_rules! cloud {
            ($builder:expr, $kind:literal, $prefix:literal) => {{
                let builder =
                    $builder.with_url(url.as_str()).with_retry(retry).with_http_connector(Connector);
                let options = self.options($kind, variables($prefix))?.into_iter();
                let built =
                    options.fold(builder, |builder, (key, value)| builder.with_config(key, value)).build();
                Arc::new(built.map_err(|error| StoreConfigError::Client(error.to_string()))?)
            }};
        }
        Ok(match scheme {
            ObjectStoreScheme::AmazonS3 => cloud!(AmazonS3Builder::new(), "S3", "AWS_"),
            ObjectStoreScheme::GoogleCloudStorage => {
                let builder = if self.has_credential::<GoogleConfigKey>() {
                    GoogleCloudStorageBuilder::new()
                } else {
                    GoogleCloudStorageBuilder::from_env()
                };
                cloud!(builder, "Google Cloud Storage", "GOOGLE_")
            }
            ObjectStoreScheme::MicrosoftAzure => {
                let builder = if self.has_credential::<AzureConfigKey>() {
                    MicrosoftAzureBuilder::new()
                } else {
                    MicrosoftAzureBuilder::from_env()
                };
                cloud!(builder, "Azure Blob Storage", "AZURE_")
            }
            _ => return Err(StoreConfigError::Url),
        })
    }

    fn has_credential<K: FromStr + AsRef<str>>(&self) -> bool {
        self.options.keys().any(|name| is_credential::<K>(name))
    }

    /// The options that name the store's server, or else the environment variables that do.
    fn endpoints(&self, kind: &str) -> Vec<(String, String)> {
        let is_endpoint = |name: &str| {
            ENDPOINT_SUFFIXES.iter().any(|suffix| normalize(name).ends_with(suffix))
                && !normalize(name).ends_with("use_fabric_endpoint")
        };
        let options = self.options.iter().filter(|(name, _)| is_endpoint(name));
        let configured: Vec<_> =
            options.map(|(name, value)| (name.clone(), value.trim().to_owned())).collect();
        if !configured.is_empty() || kind != "S3" {
            return configured;
        }
        let variable = |name: &&str| Some(((*name).to_owned(), std::env::var(name).ok()?.trim().to_owned()));
        S3_ENDPOINT_VARIABLES.iter().find_map(variable).into_iter().collect()
    }

    /// Parses the environment's `variables` and the options into the client's config keys. Later entries override
    /// earlier ones: derived options, such as the timeout, come after the variables, and configured options last.
    pub(super) fn options<K: FromStr + AsRef<str>>(
        &self,
        kind: &'static str,
        mut variables: Vec<(String, String)>,
    ) -> Result<Vec<(K, String)>, StoreConfigError> {
        let timeout = format!("{}ms", self.timeout.as_millis());
        let mut implied = vec![("timeout", TOTAL_TIMEOUT.to_owned())];
        let endpoints = self.endpoints(kind);
        if let Some((name, _)) = endpoints.iter().find(|(_, value)| !is_http_url(value)) {
            return Err(StoreConfigError::Endpoint { name: name.clone() });
        }
        if endpoints.iter().any(|(_, value)| value.to_ascii_lowercase().starts_with("http://")) {
            implied.push(("allow_http", "true".to_owned()));
        }
        if kind == "S3" {
            // Also set the S3-specific endpoint, or `AWS_ENDPOINT_URL_S3` in the environment would override the
            // configured endpoint.
            let is_endpoint = |name: &str| matches!(normalize(name).parse(), Ok(AmazonS3ConfigKey::Endpoint));
            let endpoints = self.options.iter().filter(|(name, _)| is_endpoint(name));
            implied.extend(endpoints.map(|(_, value)| ("aws_endpoint_url_s3", value.trim().to_owned())));

            // The environment's session token belongs to the environment's key.
            let is_key =
                |name: &String| matches!(normalize(name).parse(), Ok(AmazonS3ConfigKey::AccessKeyId));
            if self.options.keys().any(is_key) {
                variables
                    .retain(|(name, _)| !matches!(normalize(name).parse(), Ok(AmazonS3ConfigKey::Token)));
            }
        }
        if self.has_credential::<K>() {
            variables.retain(|(name, _)| !is_credential::<K>(name));
        }
        // Connecting includes the name lookup, which takes the client's default of 5 s if a name server is down.
        let defaults = [("connect_timeout", timeout)];
        let known = variables.iter().filter(|(name, _)| normalize(name).parse::<K>().is_ok());
        let given = self.options.iter().map(|(name, value)| (name.as_str(), value.clone()));
        let all = defaults.into_iter().chain(known.map(|(name, value)| (name.as_str(), value.clone())));

        let mut options = Vec::new();
        let mut sent = BTreeMap::new();
        for (name, value) in all.chain(implied).chain(given) {
            let Ok(key) = normalize(name).parse::<K>() else {
                return Err(StoreConfigError::UnknownOption { kind, name: name.to_owned() });
            };
            let value = value.trim().to_owned();
            let own_name: &str = key.as_ref();
            if SENT_SUFFIXES.iter().any(|suffix| own_name.ends_with(suffix)) {
                sent.insert(own_name.to_owned(), (name, value.clone()));
            }
            options.push((key, value));
        }
        for (own_name, (name, value)) in sent {
            if !is_printable(&value) {
                return Err(StoreConfigError::Unprintable { name: name.to_owned() });
            }
            let is_in_host =
                endpoints.is_empty() && HOST_SUFFIXES.iter().any(|suffix| own_name.ends_with(suffix));
            if is_in_host
                && !value.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter))
            {
                return Err(StoreConfigError::Client(format!(
                    "the value of {name} cannot be part of a host name"
                )));
            }
        }
        Ok(options)
    }
}

/// The environment variables whose names begin with `prefix`.
fn variables(prefix: &str) -> Vec<(String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(name, _)| name.starts_with(prefix))
        .collect()
}

fn is_credential<K: FromStr + AsRef<str>>(name: &str) -> bool {
    normalize(name).parse::<K>().is_ok_and(|key| CREDENTIALS.contains(&key.as_ref()))
}

fn is_printable(text: &str) -> bool {
    text.chars().all(|letter| letter.is_ascii_graphic())
}

/// The client panics on a request to anything else.
fn is_http_url(text: &str) -> bool {
    // RFC 3986 allows only these. Both parsers also accept a placeholder such as `{bucket}`.
    let is_allowed =
        |letter: char| letter.is_ascii_alphanumeric() || "-._~:/?#[]@!$&'()*+,;=%".contains(letter);
    let is_plain = text.contains("://") && text.chars().all(is_allowed) && text.parse::<http::Uri>().is_ok();
    is_plain && Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "http" | "https") && url.has_host())
}

fn normalize(name: &str) -> String {
    name.replace('.', "_").to_ascii_lowercase()
}
