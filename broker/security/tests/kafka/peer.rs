//! A TLS peer for tests. It can present any certificate chain with any key, and does not verify the other side.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs::{default_provider, sign::any_supported_type};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, Signer, SigningKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection, SupportedProtocolVersion};
use rustls::{DigitallySignedStruct, Error, SignatureAlgorithm, SignatureScheme};
use x509_parser::asn1_rs::{Any, FromDer as _};

/// `rsa_pss_pss_sha384`, which every generated RSA-PSS key allows.
const PSS_SCHEME: SignatureScheme = SignatureScheme::Unknown(0x080a);

#[derive(Debug)]
pub(super) struct Presenter {
    key: Arc<CertifiedKey>,
    version: &'static SupportedProtocolVersion,
}

impl Presenter {
    pub(super) fn new(chain: impl Iterator<Item = Vec<u8>>, pkcs8: Vec<u8>, version: &str) -> Arc<Self> {
        let key = any_supported_type(&PrivateKeyDer::Pkcs8(pkcs8.clone().into()));
        let key = key.unwrap_or_else(|_| Arc::new(PssKey::new(&pkcs8)));
        Arc::new(Self {
            key: Arc::new(CertifiedKey::new(chain.map(CertificateDer::from).collect(), key)),
            version: if version == "TLSv1.2" { &TLS12 } else { &TLS13 },
        })
    }

    pub(super) fn client(self: &Arc<Self>) -> ClientConnection {
        let config = ClientConfig::builder_with_provider(default_provider().into())
            .with_protocol_versions(&[self.version])
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(self.clone())
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(self.key.clone())));
        ClientConnection::new(config.into(), "node".try_into().unwrap()).unwrap()
    }

    pub(super) fn server(&self) -> ServerConnection {
        let config = ServerConfig::builder_with_provider(default_provider().into())
            .with_protocol_versions(&[self.version])
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(self.key.clone())));
        ServerConnection::new(config.into()).unwrap()
    }
}

impl ServerCertVerifier for Presenter {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        [default_provider().signature_verification_algorithms.supported_schemes(), vec![PSS_SCHEME]].concat()
    }
}

/// A custom signing key for RSA-PSS, needed because rustls cannot load that key type itself.
#[derive(Clone, Debug)]
struct PssKey(Arc<dyn SigningKey>);

impl PssKey {
    fn new(pkcs8: &[u8]) -> Self {
        let (rest, _version) = Any::from_der(Any::from_der(pkcs8).unwrap().1.data).unwrap();
        let (rest, _algorithm) = Any::from_der(rest).unwrap();
        Self(any_supported_type(&PrivateKeyDer::Pkcs1(Any::from_der(rest).unwrap().1.data.into())).unwrap())
    }
}

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&PSS_SCHEME).then(|| Box::new(self.clone()) as _)
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

impl Signer for PssKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.0.choose_scheme(&[SignatureScheme::RSA_PSS_SHA384]).unwrap().sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        PSS_SCHEME
    }
}
