//! Builds the client of S3, Google Cloud Storage or Azure Blob Storage.

use std::str::FromStr;
use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{ObjectStore, ObjectStoreScheme, RetryConfig};
use url::Url;

use super::{StoreConfig, StoreConfigError};

impl StoreConfig {
    pub(super) fn cloud_client(
        &self,
        scheme: &ObjectStoreScheme,
        url: &Url,
    ) -> Result<Arc<dyn ObjectStore>, StoreConfigError> {
        // Allow only a few retries in the client, because callers retry the whole operation.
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
        Ok(match scheme {
            ObjectStoreScheme::AmazonS3 => cloud!(AmazonS3Builder, "S3"),
            ObjectStoreScheme::GoogleCloudStorage => {
                cloud!(GoogleCloudStorageBuilder, "Google Cloud Storage")
            }
            ObjectStoreScheme::MicrosoftAzure => cloud!(MicrosoftAzureBuilder, "Azure Blob Storage"),
            _ => return Err(StoreConfigError::Url),
        })
    }

    /// Parses the options into the client's config keys. Derived options, such as the timeout, are listed first so
    /// that explicitly configured options override them.
    pub(super) fn options<K: FromStr>(
        &self,
        kind: &'static str,
    ) -> Result<Vec<(K, String)>, StoreConfigError> {
        let mut implied = vec![("timeout", format!("{}ms", self.timeout.as_millis()))];
        if self.options.iter().any(|(name, value)| name.contains("endpoint") && value.starts_with("http://"))
        {
            implied.push(("allow_http", "true".to_owned()));
        }
        if kind == "S3" {
            // Also set the S3-specific endpoint, or `AWS_ENDPOINT_URL_S3` in the environment would override the
            // configured endpoint.
            let is_endpoint = |name: &str| matches!(normalize(name).parse(), Ok(AmazonS3ConfigKey::Endpoint));
            let endpoints = self.options.iter().filter(|(name, _)| is_endpoint(name));
            implied.extend(endpoints.map(|(_, value)| ("aws_endpoint_url_s3", value.trim().to_owned())));
        }
        let given = self.options.iter().map(|(name, value)| (name.as_str(), value.trim().to_owned()));
        let parse = |(name, value): (&str, String)| match normalize(name).parse() {
            Ok(key) => Ok((key, value)),
            Err(_) => Err(StoreConfigError::UnknownOption { kind, name: name.to_owned() }),
        };
        implied.into_iter().chain(given).map(parse).collect()
    }
}

fn normalize(name: &str) -> String {
    name.replace('.', "_").to_ascii_lowercase()
}
