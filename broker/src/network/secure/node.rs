//! The security settings of all listener names that a node serves or connects to.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::listener::{ListenerSecurity, Reloaded};
use super::{SecurityError, Usage};
use crate::config::{
    BrokerConfig, ConfigError, Levels, NodeConfig, SecurityProtocol, check_client_auth, check_enforced,
    listener_properties, metadata_dir, security_properties,
};
use crate::credentials::CredentialStore;
use crate::network::Connector;

/// The interval at which settings and store files are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which settings that failed to load are tried again although nothing has changed.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct NodeSecurity {
    listeners: Mutex<Vec<Arc<ListenerSecurity>>>,
    /// Why the latest reload failed, by listener.
    reload_failures: Mutex<BTreeMap<String, String>>,
    /// The credentials for the broker's listeners.
    pub(crate) broker_credentials: Arc<CredentialStore>,
    /// The credentials for the controller's listeners. They are separate from the broker's, because these listeners
    /// must authenticate peers before the broker has any metadata.
    pub(crate) controller_credentials: Arc<CredentialStore>,
    controller_names: Vec<String>,
    inter_broker_name: String,
}

impl NodeSecurity {
    /// Loads the static settings of every listener.
    pub(crate) async fn load(
        levels: &Levels,
        config: &BrokerConfig,
        node: &NodeConfig,
    ) -> Result<Arc<Self>, ConfigError> {
        check_client_auth(&levels.file, config)?;
        let security = Self {
            listeners: Mutex::default(),
            reload_failures: Mutex::default(),
            broker_credentials: CredentialStore::open(&levels.file, &metadata_dir(config))?,
            controller_credentials: CredentialStore::open(&levels.file, &metadata_dir(config))?,
            controller_names: config.controller_listener_names.clone(),
            inter_broker_name: node.inter_broker_listener.clone(),
        };
        let brokers = node.listeners.iter().filter(|_| node.is_broker);
        let served = brokers.chain(&node.controller_listeners).map(|endpoint| &endpoint.listener);
        for name in served.chain(config.controller_listener_names.first()) {
            security.open(name, levels).await?;
        }
        Ok(Arc::new(security))
    }

    /// Returns a listener's security settings, loading them on first use.
    pub(crate) async fn open(
        &self,
        name: &str,
        levels: &Levels,
    ) -> Result<Arc<ListenerSecurity>, ConfigError> {
        if let Some(known) = self.find(name) {
            return Ok(known);
        }
        let loaded = Arc::new(self.load_new(name, levels).await?);
        self.listeners.lock().push(Arc::clone(&loaded));
        Ok(loaded)
    }

    /// Forgets a listener that was removed while the node ran.
    pub(crate) fn close(&self, name: &str) {
        self.listeners.lock().retain(|listener| listener.usage.name != name);
        self.reload_failures.lock().remove(name);
    }

    async fn load_new(&self, name: &str, levels: &Levels) -> Result<ListenerSecurity, ConfigError> {
        let config = levels.effective()?;
        let node = NodeConfig::read(&config)?;
        let is_controller = self.is_controller(name);
        let mechanism_key =
            if self.controller_names.first().is_some_and(|first| first.eq_ignore_ascii_case(name)) {
                Some("sasl.mechanism.controller.protocol")
            } else {
                (name == self.inter_broker_name).then_some("sasl.mechanism.inter.broker.protocol")
            };
        let endpoints = [&node.advertised, &node.listeners, &node.controller_listeners].into_iter().flatten();
        let mut hosts =
            endpoints.filter(|endpoint| endpoint.listener == name).map(|endpoint| endpoint.host.clone());
        let usage = Usage {
            name: name.to_owned(),
            protocol: SecurityProtocol::of(&config, name)?,
            is_served: !is_controller || node.is_controller,
            connects_to_itself: node.is_broker,
            mechanism_key,
            host: hosts.next().filter(|host| !["", "0.0.0.0", "::"].contains(&host.as_str())),
        };
        let loaded = ListenerSecurity::load(usage, &security_properties(levels), self.store(name)).await;
        loaded.map_err(|error| for_listener(name, error))
    }

    fn is_controller(&self, name: &str) -> bool {
        self.controller_names.iter().any(|controller| controller.eq_ignore_ascii_case(name))
    }

    fn store(&self, name: &str) -> &Arc<CredentialStore> {
        if self.is_controller(name) { &self.controller_credentials } else { &self.broker_credentials }
    }

    pub(super) fn all(&self) -> Vec<Arc<ListenerSecurity>> {
        self.listeners.lock().clone()
    }

    fn find(&self, name: &str) -> Option<Arc<ListenerSecurity>> {
        self.listeners.lock().iter().find(|listener| listener.usage.name.eq_ignore_ascii_case(name)).cloned()
    }

    /// Returns the connector to other brokers. It uses PLAINTEXT if there is no inter-broker listener, which is
    /// allowed only on a node without secured listeners.
    pub(crate) fn to_brokers(&self) -> Connector {
        Connector::new(self.find(&self.inter_broker_name).unwrap_or_default())
    }

    /// The connector to controllers.
    pub(crate) fn to_controllers(&self) -> Connector {
        Connector::new(self.controller_names.first().and_then(|name| self.find(name)).unwrap_or_default())
    }

    /// Validates a dynamic config change by loading the resulting TLS and SASL settings. Authorize the request before
    /// calling this, because it reads the files that the configs name.
    pub(crate) async fn check(&self, levels: &Levels) -> Result<(), ConfigError> {
        let config = levels.effective()?;
        let properties = security_properties(levels);
        check_enforced(&levels.broker)?;
        self.check_protocols(&config)?;
        let node = NodeConfig::read(&config)?;
        let brokers = node.listeners.iter().filter(|_| node.is_broker);
        let served = brokers.chain(&node.controller_listeners).map(|endpoint| &endpoint.listener);
        for name in served.chain(self.controller_names.first()) {
            match self.find(name) {
                Some(known) => drop(
                    known
                        .prepare(&properties, self.store(name), true)
                        .await
                        .map_err(|error| for_listener(name, error))?,
                ),
                None => drop(self.load_new(name, levels).await?),
            }
        }
        Ok(())
    }

    /// Rejects a change to the security protocol of a listener that is in use.
    pub(crate) fn check_protocols(&self, config: &BrokerConfig) -> Result<(), ConfigError> {
        let differs = |known: &Arc<ListenerSecurity>| {
            SecurityProtocol::of(config, &known.usage.name).is_ok_and(|protocol| protocol != known.protocol())
        };
        let Some(changed) = self.all().into_iter().find(differs) else { return Ok(()) };
        let allowed =
            format!("listener {} is in use and must stay {}", changed.usage.name, changed.protocol());
        Err(ConfigError::new(
            "listener.security.protocol.map",
            &config.listener_security_protocol_map.join(","),
            allowed,
        ))
    }

    /// Applies the dynamic security configs before the broker's listeners serve. A listener keeps its static key store
    /// if the dynamic one fails. It does not keep its static trust store, which may have a removed authority.
    pub(crate) async fn apply_before_serving(&self, levels: &Levels) -> Result<(), ConfigError> {
        for listener in self.all() {
            let name = &listener.usage.name;
            let has_served = self.is_controller(name);
            let Err(first) = self.reload_one(&listener, levels, has_served).await.tls else { continue };
            let mut levels = levels.clone();
            levels
                .broker
                .retain(|key, _| !key.contains(".ssl.keystore.") && !key.ends_with(".ssl.key.password"));
            let own = listener_properties(&levels.broker, name, listener.protocol());
            let has_trust_store = own.keys().any(|key| key.starts_with("ssl.truststore."));
            let mut loaded = listener.current();
            match listener.reload_tls(&mut loaded.tls, &security_properties(&levels), has_served).await {
                Ok(()) => listener.replace(loaded),
                Err(second) if has_trust_store && !has_served => {
                    let mut errors = vec![first.to_string(), second.to_string()];
                    errors.dedup();
                    let errors = errors.join(". With the static key store: ");
                    let cause = format!("its dynamic TLS settings cannot be used: {errors}");
                    return Err(ConfigError::new("listeners", name, cause));
                }
                Err(_) => {}
            }
        }
        Ok(())
    }

    async fn reload_one(&self, listener: &ListenerSecurity, levels: &Levels, has_served: bool) -> Reloaded {
        let name = &listener.usage.name;
        let (loaded, reloaded) =
            listener.prepare_each(&security_properties(levels), self.store(name), has_served).await;
        listener.replace(loaded);
        if let Some(error) = reloaded.error() {
            let effect = if listener.current().sasl.is_some_and(|sasl| sasl.is_partial) {
                tracing::error!(listener = name, %error, "offering only the SASL mechanisms that work");
                "offers only the SASL mechanisms that work"
            } else {
                tracing::error!(listener = name, %error, "keeping the previous security settings");
                "keeps its previous security settings"
            };
            self.reload_failures.lock().insert(name.clone(), format!("listener {name} {effect}: {error}"));
        } else {
            self.reload_failures.lock().remove(name);
        }
        reloaded
    }

    /// The listeners that run with other settings than those configured.
    pub(crate) fn problems(&self) -> Vec<String> {
        self.reload_failures.lock().values().cloned().collect()
    }

    /// Reloads the security settings whenever they change. Key and trust stores are polled, because Kafka's way to
    /// request a reload (setting the same path again) leaves the metadata unchanged.
    pub(crate) async fn follow(self: Arc<Self>, levels: impl Fn() -> Levels) {
        let mut failed = HashMap::new();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            failed.retain(|_, (_, since): &mut (_, Instant)| since.elapsed() < RETRY_INTERVAL);
            for listener in self.all().into_iter().filter(|it| it.protocol() != SecurityProtocol::Plaintext) {
                let levels = levels();
                let name = &listener.usage.name;
                let Ok(sources) = listener.sources(&security_properties(&levels)).await else { return };
                let has_failed = failed.get(name).is_some_and(|(known, _)| *known == sources);
                if !has_failed && self.reload_one(&listener, &levels, true).await.error().is_some() {
                    failed.insert(name.clone(), (sources, Instant::now()));
                }
            }
        }
    }
}

fn for_listener(name: &str, error: SecurityError) -> ConfigError {
    match error {
        SecurityError::Config(error) => error,
        error => ConfigError::new("listeners", name, error.to_string()),
    }
}
