//! Fetches from an identity provider's URLs. A `file:` URL is read directly, and an HTTP URL goes through a client
//! that the caller supplies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::jvm;
use crate::sasl::login_module::LoginModule;
use crate::sasl::settings::Settings;
use crate::sasl::{Secret, SettingError};

const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";

/// A request to an identity provider.
#[derive(Clone, Debug)]
pub struct HttpRequest {
    /// An `http` or `https` URL.
    pub url: String,
    /// The login module's `ssl.*` options, by their full names, and the JVM options.
    pub tls: BTreeMap<String, Secret>,
    /// The timeout for the whole request, after the DNS lookup.
    pub timeout: Duration,
    /// The `Authorization` header.
    pub authorization: Option<Secret>,
    /// The URL-encoded form of a POST. Without one, the request is a GET.
    pub form: Option<String>,
}

/// A blocking HTTP client.
pub trait Http: Send + Sync {
    /// Returns the body of a successful response.
    ///
    /// # Errors
    /// When the HTTP status is not a success, or the request times out. The message must not contain a secret.
    fn send(&self, request: &HttpRequest) -> std::io::Result<Vec<u8>>;
}

/// A configured URL.
pub(super) enum Endpoint {
    File(String),
    Http(Arc<dyn Http>, HttpRequest),
}

impl Endpoint {
    /// The URL at `key`, if that is set.
    pub(super) fn read(
        settings: &Settings<'_>,
        key: &str,
        module: &LoginModule,
        http: &Arc<dyn Http>,
    ) -> Result<Option<Self>, SettingError> {
        let Some(url) = settings.get(key) else { return Ok(None) };
        if jvm::lists(settings.properties, ALLOWED_URLS, url) == Some(false) {
            return Err(settings.error(key, format!("the JVM option -D{ALLOWED_URLS} does not list it")));
        }

        let (scheme, rest) = url.split_once(':').unwrap_or_default();
        let rest = rest.strip_prefix("//").unwrap_or(rest);
        match scheme.to_lowercase().as_str() {
            "file" => Ok(Some(Self::File(rest.to_owned()))),
            "http" | "https" if !rest.split('/').next().is_some_and(|authority| authority.contains('@')) => {
                let tls = module
                    .with_prefix("ssl.")
                    .into_iter()
                    .map(|(name, value)| (format!("ssl.{name}"), value));
                let options = settings.properties.iter().filter(|(key, _)| jvm::is_option(key));
                let options = options.map(|(key, value)| (key.clone(), Secret::new(value)));
                let timeout = settings.duration("sasl.login.read.timeout.ms", 5000)?;
                let request = HttpRequest {
                    url: url.to_owned(),
                    tls: tls.chain(options).collect(),
                    timeout,
                    authorization: None,
                    form: None,
                };
                Ok(Some(Self::Http(Arc::clone(http), request)))
            }
            _ => Err(settings.error(key, "a file, http or https URL without a user name is expected")),
        }
    }

    pub(super) fn fetch(&self) -> Result<Vec<u8>, String> {
        let (place, content) = match self {
            Self::File(path) => (path, std::fs::read(path)),
            Self::Http(http, request) => (&request.url, http.send(request)),
        };
        content.map_err(|error| format!("cannot read {place}: {error}"))
    }
}
