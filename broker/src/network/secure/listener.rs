//! A listener's current security settings. A reload affects new connections and renewed sessions.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::RwLock;

use super::sasl::Sasl;
use super::tls::{Source, Tls};
use super::{SecurityError, Usage, number};
use crate::config::{ConfigError, Properties, SecurityProtocol, check_enforced, listener_properties};
use crate::credentials::CredentialStore;

/// A listener's loaded TLS and SASL settings. Each is present only if the security protocol uses it.
#[derive(Clone, Debug, Default)]
pub(in crate::network) struct Loaded {
    pub(in crate::network) tls: Option<Arc<Tls>>,
    pub(in crate::network) sasl: Option<Arc<Sasl>>,
}

/// The settings of a listener, and of connections to that listener on other nodes. The default is PLAINTEXT.
#[derive(Debug, Default)]
pub(crate) struct ListenerSecurity {
    pub(super) usage: Usage,
    loaded: RwLock<Loaded>,
    /// `connection.failed.authentication.delay.ms`.
    pub(in crate::network) failure_delay: Duration,
    /// The count of failed TLS handshakes and SASL exchanges of clients.
    pub(in crate::network) failures: AtomicU64,
}

/// The result of reloading each part of a listener's settings.
pub(super) struct Reloaded {
    pub(super) sasl: Result<(), SecurityError>,
    pub(super) tls: Result<(), SecurityError>,
}

impl Reloaded {
    pub(super) fn error(&self) -> Option<&SecurityError> {
        self.sasl.as_ref().and(self.tls.as_ref()).err()
    }
}

impl ListenerSecurity {
    pub(super) async fn load(
        usage: Usage,
        properties: &Properties,
        store: &Arc<CredentialStore>,
    ) -> Result<Self, SecurityError> {
        let own = listener_properties(properties, &usage.name, usage.protocol);
        let failure_delay = Duration::from_millis(number(&own, "connection.failed.authentication.delay.ms")?);
        let security = Self { usage, failure_delay, ..Self::default() };
        let loaded = security.prepare(properties, store, false).await?;
        *security.loaded.write() = loaded;
        Ok(security)
    }

    /// Loads the security settings of a command-line tool from Kafka client properties. Does blocking I/O.
    pub(crate) fn for_command(properties: &Properties) -> Result<Self, SecurityError> {
        const KEY: &str = "security.protocol";
        check_enforced(properties)?;
        let name = properties.get(KEY).map_or("PLAINTEXT", String::as_str);
        let protocol = SecurityProtocol::parse(name)
            .ok_or_else(|| ConfigError::new(KEY, name, SecurityProtocol::EXPECTED))?;
        let usage = Usage { protocol, ..Usage::default() };
        let source = protocol.has_tls().then(|| Source::read(properties)).transpose()?;
        let tls = source.map(|source| Tls::load(source, &usage, None)).transpose()?;
        let sasl = protocol.has_sasl().then(|| Sasl::for_command(properties)).transpose()?;
        let loaded = RwLock::new(Loaded { tls: tls.map(Arc::new), sasl: sasl.map(Arc::new) });
        Ok(Self { usage, loaded, ..Self::default() })
    }

    pub(crate) const fn protocol(&self) -> SecurityProtocol {
        self.usage.protocol
    }

    pub(in crate::network) fn current(&self) -> Loaded {
        self.loaded.read().clone()
    }

    /// Returns the configs and file metadata that [`prepare`](Self::prepare) depends on. The caller compares them
    /// over time, to retry a failed load as soon as they change.
    pub(super) async fn sources(
        &self,
        properties: &Properties,
    ) -> Result<(Source, Properties), SecurityError> {
        Ok((self.tls_source(properties).await?, Sasl::source(properties, &self.usage)))
    }

    async fn tls_source(&self, properties: &Properties) -> Result<Source, SecurityError> {
        let own = listener_properties(properties, &self.usage.name, self.usage.protocol);
        Ok(tokio::task::spawn_blocking(move || Source::read(&own)).await??)
    }

    /// Reloads the TLS and SASL settings whose configs or files have changed, without putting them into use. If the
    /// present ones `have_served`, a new certificate must be acceptable to their clients.
    pub(super) async fn prepare(
        &self,
        properties: &Properties,
        store: &Arc<CredentialStore>,
        have_served: bool,
    ) -> Result<Loaded, SecurityError> {
        let (loaded, Reloaded { sasl, tls }) = self.prepare_each(properties, store, have_served).await;
        sasl.and(tls).map(|()| loaded)
    }

    /// Like [`prepare`](Self::prepare), but keeps the present settings only for the part that fails, so that an
    /// unusable key store does not keep a removed user.
    pub(super) async fn prepare_each(
        &self,
        properties: &Properties,
        store: &Arc<CredentialStore>,
        have_served: bool,
    ) -> (Loaded, Reloaded) {
        let mut loaded = self.current();
        let sasl = self.reload_sasl(&mut loaded.sasl, properties, store, have_served).await;
        let tls = self.reload_tls(&mut loaded.tls, properties, have_served).await;
        (loaded, Reloaded { sasl, tls })
    }

    async fn reload_sasl(
        &self,
        current: &mut Option<Arc<Sasl>>,
        properties: &Properties,
        store: &Arc<CredentialStore>,
        have_served: bool,
    ) -> Result<(), SecurityError> {
        let is_current =
            |sasl: &Arc<Sasl>| !sasl.is_partial && sasl.source == Sasl::source(properties, &self.usage);
        if !self.usage.protocol.has_sasl() || current.as_ref().is_some_and(is_current) {
            return Ok(());
        }
        let (mut sasl, failure) = Sasl::load(properties, &self.usage, store).await?;
        // Settings that have not served are the static ones, which may admit a user who has been removed since.
        if failure.is_none() || !have_served {
            // The node's static login admits nobody, and may still work on other nodes.
            sasl.client = sasl.client.or_else(|| current.as_ref()?.client.clone());
            *current = Some(Arc::new(sasl));
        }
        failure.map_or(Ok(()), |error| Err(error.into()))
    }

    pub(super) async fn reload_tls(
        &self,
        current: &mut Option<Arc<Tls>>,
        properties: &Properties,
        have_served: bool,
    ) -> Result<(), SecurityError> {
        if !self.usage.protocol.has_tls() {
            return Ok(());
        }
        let source = self.tls_source(properties).await?;
        if current.as_ref().is_none_or(|tls| tls.source != source) {
            let (usage, previous) = (self.usage.clone(), if have_served { current.clone() } else { None });
            let load = move || Tls::load(source, &usage, previous.as_deref());
            *current = Some(Arc::new(tokio::task::spawn_blocking(load).await??));
        }
        Ok(())
    }

    /// Puts prepared settings into use for new connections.
    pub(super) fn replace(&self, new: Loaded) {
        let old = std::mem::replace(&mut *self.loaded.write(), new.clone());
        let listener = &self.usage.name;
        if old.tls.zip(new.tls).is_some_and(|(old, new)| !Arc::ptr_eq(&old, &new)) {
            tracing::info!(listener, "reloaded the TLS settings");
        }
        if old.sasl.zip(new.sasl).is_some_and(|(old, new)| !Arc::ptr_eq(&old, &new)) {
            tracing::info!(listener, "reloaded the SASL settings");
        }
    }
}
