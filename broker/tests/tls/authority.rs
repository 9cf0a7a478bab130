//! A certificate authority, and TLS connections with its certificates.

use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use wire::client::Client;

pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

fn named(name: &str, hosts: &[&str]) -> CertificateParams {
    let mut params =
        CertificateParams::new(hosts.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

impl Authority {
    pub(crate) fn new(name: &str) -> Self {
        let mut params = named(name, &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    pub(crate) fn pem(&self) -> String {
        self.0.pem()
    }

    /// Issues a PEM key and certificate for the loopback address, valid until the start of `year`.
    pub(crate) fn issue(&self, name: &str, year: i32) -> String {
        let (mut params, key) = (named(name, &["localhost", "127.0.0.1"]), KeyPair::generate().unwrap());
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        key.serialize_pem() + &params.signed_by(&key, &self.0).unwrap().pem()
    }

    /// Connects with rustls's own verifier. Returns the client and the server's certificate.
    pub(crate) async fn connect(
        &self,
        address: &str,
        store: Option<&str>,
    ) -> anyhow::Result<(Client, CertificateDer<'static>)> {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.der().clone())?;
        let builder =
            ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
                .with_safe_default_protocol_versions()?
                .with_root_certificates(roots);
        let config = match store {
            Some(store) => builder.with_client_auth_cert(
                vec![certificate(store)],
                PrivateKeyDer::from_pem_slice(store.as_bytes())?,
            )?,
            None => builder.with_no_client_auth(),
        };
        let stream = TcpStream::connect(address).await?;
        let stream = TlsConnector::from(Arc::new(config)).connect("localhost".try_into()?, stream).await?;
        let presented = stream.get_ref().1.peer_certificates().unwrap()[0].clone();
        let (reader, writer) = tokio::io::split(stream);
        Ok((Client::over(reader, writer, "test").await?, presented))
    }
}

pub(crate) fn certificate(store: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_slice(store.as_bytes()).unwrap()
}
