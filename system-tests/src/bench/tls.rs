//! Adds a TLS listener to a node, alongside its plaintext listener.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use rcgen::{CertificateParams, KeyPair};
use rustls::{ClientConfig, RootCertStore};

use super::raw::Endpoint;
use crate::cluster::Node;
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

    let mut roots = RootCertStore::empty();
    roots.add(certificate.der().clone())?;
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(Endpoint { address, tls: Some(Arc::new(config)) })
}
