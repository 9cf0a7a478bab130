//! Creates and verifies TLS handshake signatures. rustls's own helpers support neither pre-v3 X.509 certificates
//! nor RSA-PSS keys.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs1KeyDer, alg_id};
use rustls::sign::{Signer, SigningKey};
use rustls::{CertificateError, DigitallySignedStruct, Error, PeerMisbehaved, ProtocolVersion};
use rustls::{SignatureAlgorithm, SignatureScheme};
use x509_parser::asn1_rs::{Any, FromDer as _, Oid};
use x509_parser::oid_registry as oids;
use x509_parser::signature_algorithm::RsaSsaPssParams;
use x509_parser::x509::SubjectPublicKeyInfo;

use super::certificate::parse;
use super::error::Fault;

/// A scheme for keys that are restricted to RSA-PSS (RFC 8446, section 4.2.3).
#[derive(Debug)]
struct PssScheme {
    scheme: SignatureScheme,
    /// The scheme that makes the same signature with an ordinary RSA key.
    ordinary: SignatureScheme,
    digest: Oid<'static>,
    salt_bytes: u32,
}

static PSS_SCHEMES: [PssScheme; 3] = [
    PssScheme {
        scheme: SignatureScheme::Unknown(0x0809),
        ordinary: SignatureScheme::RSA_PSS_SHA256,
        digest: oids::OID_NIST_HASH_SHA256,
        salt_bytes: 32,
    },
    PssScheme {
        scheme: SignatureScheme::Unknown(0x080a),
        ordinary: SignatureScheme::RSA_PSS_SHA384,
        digest: oids::OID_NIST_HASH_SHA384,
        salt_bytes: 48,
    },
    PssScheme {
        scheme: SignatureScheme::Unknown(0x080b),
        ordinary: SignatureScheme::RSA_PSS_SHA512,
        digest: oids::OID_NIST_HASH_SHA512,
        salt_bytes: 64,
    },
];
const TLS12_ONLY: [SignatureScheme; 3] =
    [SignatureScheme::RSA_PKCS1_SHA256, SignatureScheme::RSA_PKCS1_SHA384, SignatureScheme::RSA_PKCS1_SHA512];

impl PssScheme {
    /// Whether `key` is an RSA-PSS key whose parameters allow this scheme.
    fn fits(&self, key: &SubjectPublicKeyInfo<'_>) -> bool {
        let allow = |parameters: &Any<'_>| {
            RsaSsaPssParams::try_from(parameters).is_ok_and(|parameters| {
                *parameters.hash_algorithm_oid() == self.digest
                    && parameters.mask_gen_algorithm().is_ok_and(|mask| mask.hash == self.digest)
                    && parameters.salt_length() <= self.salt_bytes
            })
        };
        key.algorithm.algorithm == oids::OID_PKCS1_RSASSAPSS
            && key.algorithm.parameters.as_ref().is_none_or(allow)
    }
}

/// The schemes that [`verify`] takes.
pub(super) fn schemes(algorithms: &WebPkiSupportedAlgorithms) -> Vec<SignatureScheme> {
    algorithms.supported_schemes().into_iter().chain(PSS_SCHEMES.iter().map(|pss| pss.scheme)).collect()
}

/// Verifies a handshake signature, which proves that the peer holds the private key for its certificate.
pub(super) fn verify(
    algorithms: &WebPkiSupportedAlgorithms,
    version: ProtocolVersion,
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let certificate = parse(certificate).ok_or(CertificateError::BadEncoding)?;
    let key = certificate.public_key();
    let (scheme, key_algorithm) = match PSS_SCHEMES.iter().find(|pss| pss.scheme == signed.scheme) {
        Some(pss) if pss.fits(key) => (pss.ordinary, alg_id::RSA_ENCRYPTION.as_ref()),
        Some(_) => return Err(CertificateError::BadSignature.into()),
        None => (signed.scheme, algorithm_identifier(key).ok_or(CertificateError::BadEncoding)?),
    };

    let is_tls13 = version == ProtocolVersion::TLSv1_3;
    let (_, candidates) = (algorithms.mapping.iter())
        .find(|(known, _)| *known == scheme && !(is_tls13 && TLS12_ONLY.contains(known)))
        .ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    // rustls may list several algorithms for a signature scheme, one for each curve. In TLS 1.3 the scheme also fixes
    // the curve, so try only the first algorithm, which is the one for that curve.
    let mut candidates = candidates.iter().take(if is_tls13 { 1 } else { usize::MAX });
    let algorithm = candidates.find(|algorithm| algorithm.public_key_alg_id().as_ref() == key_algorithm);
    match algorithm.map(|it| it.verify_signature(&key.subject_public_key.data, message, signed.signature())) {
        Some(Ok(())) => Ok(HandshakeSignatureValid::assertion()),
        _ => Err(CertificateError::BadSignature.into()),
    }
}

/// The content of the key's `AlgorithmIdentifier`, by which rustls names a type of key.
fn algorithm_identifier<'a>(key: &SubjectPublicKeyInfo<'a>) -> Option<&'a [u8]> {
    let (_, information) = Any::from_der(key.raw).ok()?;
    Some(Any::from_der(information.data).ok()?.1.data)
}

/// Loads the private key of `certificate`.
pub(super) fn signing_key(
    provider: &CryptoProvider,
    key: PrivateKeyDer<'static>,
    certificate: &[u8],
    subject: &str,
) -> Result<Arc<dyn SigningKey>, Fault> {
    let certificate = parse(certificate).ok_or_else(|| Fault::damaged("a malformed certificate"))?;
    let public = certificate.public_key();
    let is_pss = public.algorithm.algorithm == oids::OID_PKCS1_RSASSAPSS;
    let key = if is_pss { as_pkcs1(&key).unwrap_or(key) } else { key };
    let key = provider.key_provider.load_private_key(key).map_err(|_| {
        let remedy =
            "Use RSA with 2048 to 8192 bits, ECDSA or Ed25519; older keytools make DSA without `-keyalg`";
        Fault::new("the private key's algorithm or size is not supported", remedy)
    })?;

    let matches = key.public_key().is_some_and(|own| {
        SubjectPublicKeyInfo::from_der(&own)
            .is_ok_and(|(_, own)| own.subject_public_key.data == public.subject_public_key.data)
    });
    if !matches {
        return Err(Fault::new(
            format!("the private key does not match the certificate of {subject}"),
            "Use the key that the certificate was requested with, and put that certificate first in the chain",
        ));
    }
    if !is_pss {
        return Ok(key);
    }
    Ok(Arc::new(PssKey { key, schemes: PSS_SCHEMES.iter().filter(|pss| pss.fits(public)).collect() }))
}

/// The RSA key inside a PKCS#8 `PrivateKeyInfo`, without the identifier that restricts it to PSS.
fn as_pkcs1(key: &PrivateKeyDer<'_>) -> Option<PrivateKeyDer<'static>> {
    let PrivateKeyDer::Pkcs8(key) = key else { return None };
    let (_, information) = Any::from_der(key.secret_pkcs8_der()).ok()?;
    let (rest, _version) = Any::from_der(information.data).ok()?;
    let (rest, _algorithm) = Any::from_der(rest).ok()?;
    Some(PrivatePkcs1KeyDer::from(Any::from_der(rest).ok()?.1.data.to_vec()).into())
}

/// An RSA key that signs only with the schemes that its certificate allows.
#[derive(Debug)]
struct PssKey {
    key: Arc<dyn SigningKey>,
    schemes: Vec<&'static PssScheme>,
}

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let pss = self.schemes.iter().find(|pss| offered.contains(&pss.scheme))?;
        Some(Box::new(PssSigner { signer: self.key.choose_scheme(&[pss.ordinary])?, scheme: pss.scheme }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

#[derive(Debug)]
struct PssSigner {
    signer: Box<dyn Signer>,
    scheme: SignatureScheme,
}

impl Signer for PssSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.signer.sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
