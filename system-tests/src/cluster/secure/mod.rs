//! A cluster with SASL_SSL on every listener, and ACLs.

mod acls;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use rand::distr::{Alphanumeric, SampleString as _};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::ClientConfig;

use super::Node;
use super::properties::{
    Properties, add_internal_listener, add_operator_listener, move_behind_proxy, to_text,
};
use crate::protocol::{CLIENT_ID, security};
use crate::proxy::Proxy;
use crate::proxy::tls::Tls;

/// The super user that nodes use to authenticate to each other.
const NODE: &str = "node";
/// The user that sends the test runner's admin requests.
const OPERATOR: &str = "operator";
/// The user for all non-admin clients, such as producers and consumers.
const APPLICATION: &str = "application";
/// A user that has no ACLs. It is used to check that brokers deny unauthorized requests.
const UNPRIVILEGED: &str = "unprivileged";

const LOGIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// A cluster's credentials and plaintext-to-TLS proxies. The proxies stop when this is dropped.
pub(super) struct Security {
    tls: Arc<ClientConfig>,
    /// The text from which the passwords are derived.
    secret: String,
    proxy: Proxy,
}

impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Security").finish_non_exhaustive()
    }
}

impl Security {
    /// Configures SASL_SSL on nodes that have not started, and starts a plaintext-to-TLS proxy in front of each
    /// client listener.
    pub(super) fn configure(nodes: &mut [Node], forwarder_port: u16) -> anyhow::Result<Self> {
        let mut params = named("system-tests CA", Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        let secret = Alphanumeric.sample_string(&mut rand::rng(), 24);
        let security =
            Self { tls: security::trusting(authority.der().clone())?, secret, proxy: Proxy::new()? };
        for node in nodes {
            let key = KeyPair::generate()?;
            let address = node.address;
            let ips = [address.ip()].into_iter().chain(node.spare_ip()).map(|ip| ip.to_string());
            let params = named(&format!("node {}", node.id), ips.collect())?;
            let key_store = key.serialize_pem() + &params.signed_by(&key, &authority)?.pem();
            let key_store = node.host.write("key-store.pem", &key_store)?.display().to_string();
            let trust_store = node.host.write("trust-store.pem", &authority.pem())?.display().to_string();
            add_internal_listener(&mut node.settings, address.ip());
            secure_listeners(&mut node.settings, &key_store, &trust_store, &security.secret);
            if let Some(back) = move_behind_proxy(&mut node.settings, address) {
                security.forward(SocketAddr::new(address.ip(), forwarder_port), back)?;
                let client = to_text(&operator_properties(&trust_store, &security.secret));
                let commands = add_operator_listener(&mut node.settings, address.ip());
                node.command_config = Some((commands, node.host.write("operator.properties", &client)?));
            }
            node.write_properties()?;
        }
        Ok(security)
    }

    /// Carries plaintext connections from `front` to `back`: the runner's own as the operator's, and all others as
    /// the application's.
    fn forward(&self, front: SocketAddr, back: SocketAddr) -> anyhow::Result<()> {
        let secret = self.secret.clone();
        let credentials = move |client_id: &str| {
            let user = if client_id == CLIENT_ID { OPERATOR } else { APPLICATION };
            (user, password_of(user, &secret))
        };
        self.proxy.listen(front, back, Tls { connector: Arc::clone(&self.tls).into(), credentials }).map(drop)
    }

    /// Grants the operator and the applications their rights, and waits until every broker enforces them.
    pub(super) fn create_acls(&self, brokers: &[Node]) -> anyhow::Result<()> {
        let addresses: Vec<SocketAddr> =
            brokers.iter().filter_map(|node| Some(node.command_config.as_ref()?.0)).collect();
        acls::create(self, &addresses)
    }
}

fn named(name: &str, hosts: Vec<String>) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}

/// Derives a distinct password for each user, so that a login fails if the broker mixes up users.
fn password_of(user: &str, secret: &str) -> String {
    format!("{user}-{secret}")
}

fn login(user: &str, secret: &str) -> String {
    format!("{LOGIN_MODULE} username=\"{user}\" password=\"{}\"", password_of(user, secret))
}

fn secure_listeners(all: &mut Properties, key_store: &str, trust_store: &str, secret: &str) {
    for key in ["listeners", "advertised.listeners"] {
        all.entry(key.into())
            .and_modify(|listeners| *listeners = listeners.replace("PLAINTEXT://", "CLIENT://"));
    }
    let users = [NODE, OPERATOR, APPLICATION, UNPRIVILEGED];
    let users = users.map(|user| format!("user_{user}=\"{}\"", password_of(user, secret))).join(" ");
    for listener in ["client", "operator", "internal", "controller"] {
        let key = format!("listener.name.{listener}.plain.sasl.jaas.config");
        all.insert(key, format!("{} {users};", login(NODE, secret)));
    }
    let settings = [
        (
            "listener.security.protocol.map",
            "CLIENT:SASL_SSL,OPERATOR:SASL_SSL,INTERNAL:SASL_SSL,CONTROLLER:SASL_SSL",
        ),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", key_store),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", trust_store),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("sasl.mechanism.controller.protocol", "PLAIN"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", &format!("User:{NODE}")),
    ];
    all.extend(settings.map(|(key, value)| (key.into(), value.into())));
}

fn operator_properties(trust_store: &str, secret: &str) -> Properties {
    let settings = [
        ("security.protocol", "SASL_SSL"),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", trust_store),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.jaas.config", &format!("{};", login(OPERATOR, secret))),
    ];
    settings.map(|(key, value)| (key.into(), value.into())).into()
}
