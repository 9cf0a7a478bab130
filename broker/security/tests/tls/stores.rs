//! Checks that every key store format loads, and that the error for an unusable store gives its name, the cause and a
//! remedy.

use std::time::SystemTime;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use security::tls::{ClientAuth, Settings, TlsContext};

use super::support::Files;

const PASSWORD: &str = "ssl.keystore.password";
const KEY_PASSWORD: &str = "ssl.key.password";

fn write_jks(files: &Files) -> Vec<u8> {
    let certificate = |name| jks::Certificate {
        cert_type: "X.509".to_owned(),
        content: CertificateDer::from_pem_file(files.path(name)).unwrap().to_vec(),
    };
    let private_key = PrivateKeyDer::from_pem_file(files.path("node.key")).unwrap().secret_der().to_vec();
    let (mut store, mut bytes, creation_time) = (jks::KeyStore::new(), Vec::new(), SystemTime::now());
    let key =
        jks::PrivateKeyEntry { creation_time, private_key, certificate_chain: vec![certificate("node.pem")] };
    store.set_private_key_entry("node", key, b"key-secret").unwrap();
    let trusted = jks::TrustedCertificateEntry { creation_time, certificate: certificate("ca.pem") };
    store.set_trusted_certificate_entry("ca", trusted).unwrap();
    store.store(&mut bytes, b"store-secret").unwrap();
    std::fs::write(files.path("real.jks"), &bytes).unwrap();
    bytes
}

fn all_formats() -> Files {
    let files = Files::new();
    write_jks(&files);
    files.run(
        "export='openssl pkcs12 -export -in node.pem -inkey node.key -certfile ca.pem -passout pass:store-secret'
         $export -out pkcs12.jks
         $export -keypbe PBE-SHA1-3DES -certpbe PBE-SHA1-3DES -macalg sha1 -out old.p12
         encrypt='openssl pkcs8 -topk8 -in node.key -passout pass:key-secret'
         $encrypt -v2 aes256 | cat - node.pem >aes.pem
         $encrypt -v2 des3 | cat - node.pem >des.pem
         $encrypt -v1 PBE-SHA1-3DES | cat - node.pem >pbe.pem
         $encrypt -scrypt -scrypt_N 16 | cat - node.pem >scrypt.pem
         openssl ec -in node.key | cat node.pem - >sec1.pem",
    );
    files
}

#[test]
#[ignore = "needs openssl"]
fn every_format_is_detected_by_its_content() {
    let files = all_formats();
    let one_line = |name| files.read(name).replace('\n', " ");
    let (key, chain, trusted) = (one_line("aes.pem"), one_line("node.pem"), one_line("ca.pem"));
    let passwords = [(PASSWORD, "store-secret"), (KEY_PASSWORD, "key-secret"), ("ssl.keystore.type", "JKS")];
    let inline = [
        ("ssl.keystore.key", key.as_str()),
        ("ssl.keystore.certificate.chain", &chain),
        ("ssl.truststore.location", ""),
        ("ssl.truststore.certificates", &trusted),
        (KEY_PASSWORD, "key-secret"),
    ];
    let stores = [
        "node.store",
        "real.jks",
        "pkcs12.jks",
        "old.p12",
        "aes.pem",
        "des.pem",
        "pbe.pem",
        "scrypt.pem",
        "sec1.pem",
    ];
    let loaded = stores.map(|store| files.load(store, &passwords));
    let trusting_jks = files.load("node.store", &[("ssl.truststore.location", "real.jks")]);
    for context in loaded.into_iter().chain([files.load("", &inline), trusting_jks]) {
        let context = context.unwrap();
        assert_eq!(context.certificate().unwrap().subject, "CN=node");
        context.check_trusts(&context, ClientAuth::Required).unwrap();
    }
}

#[test]
#[ignore = "needs openssl"]
fn an_unusable_store_is_named_with_cause_and_remedy() {
    let files = all_formats();
    files.issue("other", "/CN=other", "subjectAltName=DNS:other");
    files.run("cat other.key node.pem >mismatch.pem; echo text >text; mkfifo fifo");
    let mut old = rcgen::CertificateParams::default();
    let key = rcgen::KeyPair::generate().unwrap();
    old.not_after = rcgen::date_time_ymd(2020, 1, 1);
    std::fs::write(files.path("expired.pem"), key.serialize_pem() + &old.self_signed(&key).unwrap().pem())
        .unwrap();
    let wrong = [(PASSWORD, "wrong-secret"), (KEY_PASSWORD, "wrong-secret")];
    for (store, settings, cause, remedy) in [
        ("pkcs12.jks", &wrong[..], "password is wrong", PASSWORD),
        ("real.jks", &wrong, "password is wrong", PASSWORD),
        ("real.jks", &[(PASSWORD, "store-secret")], "password is wrong", KEY_PASSWORD),
        ("aes.pem", &wrong, "password is wrong", KEY_PASSWORD),
        ("pbe.pem", &wrong, "password is wrong", KEY_PASSWORD),
        ("mismatch.pem", &[], "does not match", "Use the key"),
        ("expired.pem", &[], "expired on Jan  1", "renewed"),
        ("ca.pem", &[], "no private key", "trust store"),
        ("text", &[], "not in PEM, PKCS12 or JKS", "path"),
        ("fifo", &[], "not a regular file", "path"),
        ("missing", &[], "No such file", "path"),
    ] {
        let error = files.load(store, settings).unwrap_err();
        assert!(error.origin.ends_with(&files.path(store)), "{error}");
        assert!(error.cause.contains(cause) && error.remedy.contains(remedy), "{error}");
        assert!(!format!("{error} {error:?}").contains("-secret"), "{error}");
    }
}

#[test]
#[ignore = "needs openssl"]
fn a_damaged_jks_store_without_a_password_is_refused_or_read_but_never_panics() {
    let files = Files::new();
    let whole = write_jks(&files);
    let mut refused = 0;
    for position in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged.splice(position..=position, [0xff]);
        std::fs::write(files.path("damaged"), damaged).unwrap();
        refused += usize::from(files.load("", &[("ssl.truststore.location", "damaged")]).is_err());
    }
    assert!(refused > 10);
}

#[test]
#[ignore = "needs openssl"]
fn a_damaged_pkcs12_store_without_a_mac_is_refused_or_read_but_never_panics() {
    let files = Files::new();
    files.run("openssl pkcs12 -export -in node.store -passout pass: -nomac -certpbe NONE -noiter -out whole");
    let whole = std::fs::read(files.path("whole")).unwrap();
    files.load("whole", &[]).unwrap();
    let mut refused = 0;
    for position in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[position] = 0x80;
        std::fs::write(files.path("damaged"), damaged).unwrap();
        refused += usize::from(files.load("damaged", &[]).is_err());
    }
    assert!(refused > 100);
}

#[test]
#[ignore = "needs openssl"]
fn a_reloaded_certificate_keeps_its_names_unless_that_is_waived() {
    let files = Files::new();
    files.issue("more", "/CN=node", "subjectAltName=DNS:localhost,IP:127.0.0.1,DNS:more");
    files.issue("fewer", "/CN=node", "subjectAltName=DNS:localhost");
    files.issue("renamed", "/CN=renamed", "subjectAltName=DNS:localhost,IP:127.0.0.1");
    let load = |store| -> TlsContext { files.load(store, &[]).unwrap() };
    let old = load("node.store");
    old.check_successor(&load("more.store"), &Settings::new()).unwrap();
    for (store, key) in [("fewer.store", "ssl.allow.san.changes"), ("renamed.store", "ssl.allow.dn.changes")]
    {
        assert!(old.check_successor(&load(store), &Settings::new()).unwrap_err().remedy.contains(key));
        old.check_successor(&load(store), &[(key.to_owned(), "true".to_owned())].into()).unwrap();
    }
}
