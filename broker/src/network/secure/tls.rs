//! The loaded TLS settings of one listener name.

use std::fmt;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};
use security::jvm;
use security::tls::{ClientAuth, MappingRules, STORE_LOCATIONS, Settings, TlsContext, TlsError};

use super::Usage;
use crate::config::{ConfigError, Properties, with_jvm_options};

/// The inputs of a listener's TLS settings: the `ssl.*` configs, the JVM options, and the metadata of the files that
/// they name. The settings are reloaded when any input changes.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Source {
    settings: Settings,
    /// The inode, size and change time of each file that the settings name, used to detect modifications.
    files: Vec<Option<(u64, u64, i64, i64)>>,
}

impl Source {
    /// Collects the TLS settings and stats the files that they name. Does blocking I/O.
    pub(super) fn read(properties: &Properties) -> Result<Self, ConfigError> {
        let mut settings = with_jvm_options(properties)?;
        settings.retain(|key, _| key.starts_with("ssl.") || jvm::is_option(key));
        let stamp = |key: &&str| {
            let file = std::fs::metadata(settings.get(*key)?.trim()).ok()?;
            Some((file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
        };
        let files = STORE_LOCATIONS.iter().chain([&jvm::TRUST_STORE]).map(stamp).collect();
        Ok(Self { settings, files })
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").finish_non_exhaustive()
    }
}

pub(in crate::network) struct Tls {
    pub(super) source: Source,
    pub(super) context: TlsContext,
    client_auth: ClientAuth,
    /// The TLS server config; `None` if the node does not accept connections on this listener.
    pub(in crate::network) server: Option<Arc<ServerConfig>>,
    pub(in crate::network) client: Arc<ClientConfig>,
    pub(in crate::network) rules: MappingRules,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.context.fmt(f)
    }
}

impl Tls {
    /// Loads the key and trust stores with blocking I/O. On a reload, `previous` holds the settings being
    /// replaced.
    pub(super) fn load(source: Source, usage: &Usage, previous: Option<&Self>) -> Result<Self, TlsError> {
        let setting = |key| source.settings.get(key).map(String::as_str);
        let context = TlsContext::load(&source.settings)?;
        let client_auth = ClientAuth::parse(setting("ssl.client.auth").unwrap_or_default())?;
        let tls = Self {
            server: usage.is_served.then(|| context.server(client_auth)).transpose()?,
            client: context.client()?,
            rules: MappingRules::parse(setting("ssl.principal.mapping.rules").unwrap_or("DEFAULT"))?,
            client_auth,
            context,
            source,
        };
        if let Some(previous) = previous {
            previous.context.check_successor(&tls.context, &tls.source.settings)?;
        }
        if usage.is_served {
            tls.check_reachable(usage, previous)?;
        }
        Ok(tls)
    }

    /// For a listener used between nodes, checks that a peer with this TLS config can connect. On reconfiguration,
    /// also checks a peer that still has the `previous` config.
    fn check_reachable(&self, usage: &Usage, previous: Option<&Self>) -> Result<(), TlsError> {
        // Only warn if the certificate does not match the host, because clients may not verify host names.
        if let Some(Err(error)) = usage.host.as_ref().map(|host| self.context.check_host(host)) {
            tracing::warn!(listener = usage.name, %error, "clients that verify host names cannot connect");
        }
        if usage.mechanism_key.is_none() {
            return Ok(());
        }
        let trusts_itself = |tls: &Self| tls.context.check_trusts(&tls.context, tls.client_auth);
        let previous =
            previous.filter(|previous| usage.connects_to_itself || trusts_itself(previous).is_ok());
        match trusts_itself(self) {
            // This controller does not trust its own certificate, so peers with the same settings could not connect.
            // Only warn, because the sole voter of a quorum has no peers and needs no trust store. A reload that
            // would break working settings still fails.
            Err(error) if !usage.connects_to_itself && previous.is_none() => {
                tracing::warn!(listener = usage.name, %error, "other controllers may be unable to connect");
            }
            checked => checked?,
        }
        previous.map_or(Ok(()), |previous| previous.context.check_trusts(&self.context, previous.client_auth))
    }
}
