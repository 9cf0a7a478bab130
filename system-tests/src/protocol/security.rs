//! The client's side of TLS and SASL.

use std::sync::Arc;

use anyhow::ensure;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};

use super::typed::{decode_response, encode};

/// The TLS settings of a client that trusts only `certificate`.
pub(crate) fn trusting(certificate: CertificateDer<'static>) -> anyhow::Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    roots.add(certificate)?;
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(Arc::new(config))
}

/// Checks the frame that a broker responds with during a login.
type Check = fn(bytes::Bytes) -> anyhow::Result<()>;

/// The encoded requests of a SASL PLAIN login, each with the check of its response.
pub(crate) fn plain_login(user: &str, password: &str) -> anyhow::Result<[(Vec<u8>, Check); 2]> {
    let handshake = SaslHandshakeRequest::default().with_mechanism("PLAIN".into());
    let authenticate =
        SaslAuthenticateRequest::default().with_auth_bytes(format!("\0{user}\0{password}").into());
    Ok([
        (encode(&handshake, 1)?, |frame| {
            let code = decode_response::<SaslHandshakeResponse>(frame, 1)?.1.error_code;
            ensure!(code == 0, "SASL PLAIN is refused with error {code}");
            Ok(())
        }),
        (encode(&authenticate, 2)?, |frame| {
            let code = decode_response::<SaslAuthenticateResponse>(frame, 2)?.1.error_code;
            ensure!(code == 0, "the login is refused with error {code}");
            Ok(())
        }),
    ])
}
