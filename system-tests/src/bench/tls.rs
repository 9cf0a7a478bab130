//! Adds a TLS listener to a node, alongside its plaintext listener.

use std::net::SocketAddr;
use std::path::Path;

use rcgen::{CertificateParams, KeyPair};

use crate::cluster::Node;
use crate::protocol::{Endpoint, security};
use crate::wait::TIMEOUT;

const PORT: u16 = 29_095;

/// Restarts `node` with a TLS listener, whose key store is written into `directory`.
pub(super) fn add_listener(node: &mut Node, directory: &Path) -> anyhow::Result<Endpoint> {
    let address = SocketAddr::new(node.address.ip(), PORT);
    let key = KeyPair::generate()?;
    let certificate = CertificateParams::new([address.ip().to_string()])?.self_signed(&key)?;
    let key_store = directory.join("key-store.pem");
    std::fs::write(&key_store, key.serialize_pem() + &certificate.pem())?;
    let listener = format!("SSL://{address}");
    let additions = [
        ("listeners", listener.as_str()),
        ("advertised.listeners", &listener),
        ("listener.security.protocol.map", "SSL:SSL"),
    ];
    node.stop(TIMEOUT)?;
    for (key, item) in additions {
        node.configure(key, Some(&format!("{},{item}", node.setting(key).unwrap_or_default())))?;
    }
    node.configure("ssl.keystore.type", Some("PEM"))?;
    node.configure("ssl.keystore.location", Some(&key_store.to_string_lossy()))?;
    node.start()?;

    Ok(Endpoint { tls: Some(security::trusting(certificate.der().clone())?), ..address.into() })
}
