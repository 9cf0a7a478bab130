//! Fuzzes the names of a certificate, and the name constraints of its issuer. Both certificates are signed after the
//! mutation, so that it reaches the checks behind the signature.

use std::error::Error;
use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData as _, SigningKey as _};
use security::tls::{Certificate, ClientAuth, TlsContext};

/// Separates the parts of an input: a host, and the contents of the subject, the alternative names and the constraints.
const SEPARATOR: u8 = 0xfe;
const SEQUENCE: u8 = 0x30;
const ECDSA_WITH_SHA256: &[u8] = b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02";
const COMMON_NAME: u8 = 3;
const LOCALITY: u8 = 7;
const ALTERNATIVE_NAMES: u8 = 17;
const BASIC_CONSTRAINTS: u8 = 19;
const NAME_CONSTRAINTS: u8 = 30;

static AUTHORITY_KEY: LazyLock<KeyPair> =
    LazyLock::new(|| KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap());
static NODE_KEY: LazyLock<KeyPair> =
    LazyLock::new(|| KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap());

fn element(identifier: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = match u8::try_from(content.len()) {
        Ok(short @ ..0x80) => vec![short],
        Ok(long) => vec![0x81, long],
        Err(_) => [&[0x82], &(content.len() as u16).to_be_bytes()[..]].concat(),
    };
    [&[identifier], &length[..], &content].concat()
}

/// A relative distinguished name with one attribute of type 2.5.4.`kind`.
fn attribute(kind: u8, string_type: u8, value: &[u8]) -> Vec<u8> {
    element(0x31, &[&element(SEQUENCE, &[&[6, 3, 0x55, 4, kind], &element(string_type, &[value])])])
}

/// The extension 2.5.29.`kind`, whose value is a sequence. Without content, there is no extension.
fn extension(kind: u8, content: &[u8]) -> Vec<u8> {
    if content.is_empty() {
        return Vec::new();
    }
    element(SEQUENCE, &[&[6, 3, 0x55, 29, kind], &element(4, &[&element(SEQUENCE, &[content])])])
}

fn authority_name() -> Vec<u8> {
    attribute(COMMON_NAME, 0x0c, b"authority")
}

fn certificate(subject: &[u8], key: &KeyPair, extensions: &[u8], signer: &KeyPair) -> Vec<u8> {
    let signed = element(
        SEQUENCE,
        &[
            b"\xa0\x03\x02\x01\x02\x02\x01\x01",
            ECDSA_WITH_SHA256,
            &element(SEQUENCE, &[&authority_name()]),
            &element(SEQUENCE, &[b"\x17\x0d000101000000Z", b"\x18\x0f99991231235959Z"]),
            &element(SEQUENCE, &[subject]),
            &key.subject_public_key_info(),
            &element(0xa3, &[&element(SEQUENCE, &[extensions])]),
        ],
    );
    element(SEQUENCE, &[&signed, ECDSA_WITH_SHA256, &element(3, &[&[0], &signer.sign(&signed).unwrap()])])
}

fn pem(der: &[u8]) -> String {
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", STANDARD.encode(der))
}

/// Permitted and excluded host names, addresses and directory names, with subjects in each string type.
pub fn seeds() -> Vec<Vec<u8>> {
    let subtree = |kind: u8, base: &[u8]| element(SEQUENCE, &[&element(kind, &[base])]);
    let place = attribute(LOCALITY, 0x13, b" A  place ");
    let constraints = [
        element(
            0xa0,
            &[
                &subtree(0x82, b"example.test"),
                &subtree(0x87, &[127, 0, 0, 0, 255, 0, 0, 0]),
                &subtree(0xa4, &element(SEQUENCE, &[&place])),
            ],
        ),
        element(
            0xa1,
            &[
                &subtree(0x82, b".other.example.test"),
                &subtree(0xa4, &element(SEQUENCE, &[&authority_name()])),
            ],
        ),
    ]
    .concat();
    let names = [element(0x82, &[b"n*e.example.test"]), element(0x87, &[&[127, 0, 0, 1]])].concat();

    let seed = |host: &str, string_type: u8, name: &[u8], names: &[u8]| {
        let subject = [&place[..], &attribute(COMMON_NAME, string_type, name)].concat();
        [host.as_bytes(), &subject, names, &constraints].join(&SEPARATOR)
    };
    vec![
        seed("node.example.test", 0x0c, b"a,b+c#\"d\" \0e", &names),
        seed("127.0.0.1", 0x1e, b"\0n\0\xe9", &names),
        seed("a.example.test", 0x13, b"a.example.test", &[]),
        seed("127.0.0.1", 0x14, b"127.0.0.1", &names),
    ]
}

/// Has a node validate the certificate of the input, which `signer` signs.
fn validate(input: &[u8], signer: &KeyPair) -> Result<(), Box<dyn Error>> {
    let parts = Vec::from_iter(input.splitn(4, |byte| *byte == SEPARATOR));
    let [host, subject, names, constraints] = parts[..] else { return Err("a part is missing".into()) };
    let extensions =
        [extension(BASIC_CONSTRAINTS, b"\x01\x01\xff"), extension(NAME_CONSTRAINTS, constraints)];
    let authority = certificate(&authority_name(), &AUTHORITY_KEY, &extensions.concat(), &AUTHORITY_KEY);
    // A certificate's list of extensions must not be empty.
    let extensions = [extension(37, b"\x06\x04\x55\x1d\x25\x00"), extension(ALTERNATIVE_NAMES, names)];
    let node = certificate(subject, &NODE_KEY, &extensions.concat(), signer);
    let _ = Certificate::parse(&node);

    let settings = [
        ("ssl.keystore.key", NODE_KEY.serialize_pem()),
        ("ssl.keystore.certificate.chain", pem(&node) + &pem(&authority)),
        ("ssl.truststore.certificates", pem(&authority)),
    ];
    let context = TlsContext::load(&settings.map(|(key, value)| (key.to_owned(), value)).into())?;
    let host = context.check_host(&String::from_utf8_lossy(host));
    Ok(context.check_trusts(&context, ClientAuth::Required).and(host)?)
}

/// Whether the input is valid.
pub fn accepts(input: &[u8]) -> bool {
    validate(input, &AUTHORITY_KEY).is_ok()
}

/// Checks that no names make a certificate acceptable that the authority has not signed.
pub fn run(input: &[u8]) {
    if validate(input, &AUTHORITY_KEY).is_ok() {
        assert!(validate(input, &NODE_KEY).is_err());
    }
}
