//! Fuzzes key stores and trust stores: PKCS12 in DER and BER, JKS, and encrypted PKCS#8 keys.

use security::tls::TlsContext;

const PASSWORD: &str = "secret";

/// Stores of one self-signed certificate. Their keys take one iteration to derive, and most have no MAC, so that
/// mutations reach what it would cover.
pub fn seeds() -> Vec<Vec<u8>> {
    let seeds: [&[u8]; 7] = [
        include_bytes!("../seeds/plain.p12"),
        include_bytes!("../seeds/indefinite-lengths.p12"),
        include_bytes!("../seeds/aes.p12"),
        include_bytes!("../seeds/rc2-and-3des.p12"),
        include_bytes!("../seeds/mac.p12"),
        include_bytes!("../seeds/store.jks"),
        include_bytes!("../seeds/scrypt.pem"),
    ];
    seeds.map(Vec::from).into()
}

/// Loads the input as a trust store without a password, and then as a key store. Returns whether that has a key.
pub fn accepts(input: &[u8]) -> bool {
    let scratch = super::scratch();
    let path = scratch.path().join("store");
    std::fs::write(&path, input).unwrap();
    let path = path.to_str().unwrap();
    let load = |settings: &[(&str, &str)]| {
        TlsContext::load(
            &settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
        )
    };

    let _ = load(&[("ssl.truststore.location", path)]);
    let context = load(&[
        ("ssl.keystore.location", path),
        ("ssl.keystore.password", PASSWORD),
        ("ssl.key.password", PASSWORD),
        ("ssl.truststore.certificates", include_str!("../seeds/scrypt.pem")),
    ]);
    context.is_ok_and(|context| context.certificate().is_some())
}

/// Checks that no input causes a panic.
pub fn run(input: &[u8]) {
    accepts(input);
}
