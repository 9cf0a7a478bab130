//! A test case for comparison with Kafka: a security config, a peer, and whether Plimsoll accepts that peer.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::{ClientConnection, ServerConnection};
use security::sasl::ServerStep;
use security::tls::{Certificate, ClientAuth, MappingRules, Settings, TlsContext, explain};
use serde::Deserialize;

use super::peer::Presenter;
use crate::sasl::fixture::server_from;
use crate::sasl::provider::Provider;
use crate::tls::support::shake_hands;

#[derive(Deserialize)]
pub(super) struct Cases {
    pub(super) cases: Vec<Case>,
    /// Files, certificates and keys in Base64, which the cases refer to by position.
    blobs: Vec<String>,
}

#[derive(Deserialize)]
pub(super) struct Case {
    pub(super) name: String,
    properties: Settings,
    /// The value of `KAFKA_OPTS`.
    options: String,
    files: BTreeMap<String, usize>,
    peer: Peer,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Peer {
    Sasl {
        mechanism: String,
        message: String,
    },
    Tls {
        chain: Vec<usize>,
        key: usize,
        version: String,
        /// The peer's host name if it is a server; `None` if it is a client.
        host: Option<String>,
        /// Whether the test result also includes the certificate chain that the listener presents.
        #[serde(default)]
        reports_chain: bool,
    },
}

/// The ways in which a test case is refused. Each variant holds the cause.
#[derive(Debug)]
pub(super) enum Refusal {
    DoesNotStart(String),
    Refused(String),
}

fn does_not_start(error: impl ToString) -> Refusal {
    Refusal::DoesNotStart(error.to_string())
}

fn refused(error: impl ToString) -> Refusal {
    Refusal::Refused(error.to_string())
}

impl Cases {
    /// Runs a case. If the peer is accepted, describes it in the format of the results recorded from Kafka.
    pub(super) fn run(&self, case: &Case) -> Result<String, Refusal> {
        let directory = tempfile::tempdir().unwrap();
        for (name, index) in &case.files {
            std::fs::write(directory.path().join(name), self.blob(*index)).unwrap();
        }
        let placed = |text: &str| text.replace("@/", &format!("{}/", directory.path().display()));
        let options = |name: &str| (name == "KAFKA_OPTS").then(|| placed(&case.options));
        let mut settings = security::jvm::settings(options).map_err(does_not_start)?;
        settings.extend(case.properties.iter().map(|(key, value)| (key.clone(), placed(value))));

        match &case.peer {
            Peer::Sasl { mechanism, message } => log_in(&settings, mechanism, message),
            Peer::Tls { chain, key, version, host, reports_chain } => {
                let peer =
                    Presenter::new(chain.iter().map(|index| self.blob(*index)), self.blob(*key), version);
                match host {
                    Some(host) => connect(&settings, &peer, host),
                    None => accept(&settings, &peer, *reports_chain),
                }
            }
        }
    }

    fn blob(&self, index: usize) -> Vec<u8> {
        STANDARD.decode(&self.blobs[index]).unwrap()
    }
}

fn log_in(settings: &Settings, mechanism: &str, message: &str) -> Result<String, Refusal> {
    let server = server_from(settings, &Provider::new()).map_err(does_not_start)?;
    let mut exchange = server.begin(mechanism).unwrap();
    match exchange.step(message.as_bytes()).map_err(refused)? {
        ServerStep::Done { identity, .. } => Ok(identity.principal.to_string()),
        ServerStep::Challenge(_) => Err(refused(exchange.step(b"\x01").unwrap_err())),
    }
}

fn accept(settings: &Settings, peer: &Arc<Presenter>, reports_chain: bool) -> Result<String, Refusal> {
    let rules = settings.get("ssl.principal.mapping.rules").map_or("DEFAULT", String::as_str);
    let rules = MappingRules::parse(rules).map_err(does_not_start)?;
    let client_auth = ClientAuth::parse(&settings["ssl.client.auth"]).unwrap();
    let config = TlsContext::load(settings).and_then(|it| it.server(client_auth)).map_err(does_not_start)?;

    let mut server = ServerConnection::new(config).unwrap().into();
    let mut client = peer.client().into();
    shake_hands(&mut client, &mut server).map_err(|error| refused(explain(&error)))?;

    let subjects = |end: &rustls::Connection| {
        Vec::from_iter(
            end.peer_certificates().unwrap().iter().map(|der| Certificate::parse(der).unwrap().subject),
        )
    };
    let user = rules.apply(&subjects(&server)[0]).ok_or_else(|| refused("no rule gives a name"))?;
    let served =
        if reports_chain { format!(" from {}", subjects(&client).join(" < ")) } else { String::new() };
    Ok(format!("User:{user}{served}"))
}

fn connect(settings: &Settings, peer: &Arc<Presenter>, host: &str) -> Result<String, Refusal> {
    let config = TlsContext::load(settings).and_then(|it| it.client()).map_err(does_not_start)?;
    let client = ClientConnection::new(config, host.to_owned().try_into().unwrap()).unwrap();
    shake_hands(&mut client.into(), &mut peer.server().into()).map_err(|error| refused(explain(&error)))?;
    Ok("connects".to_owned())
}
