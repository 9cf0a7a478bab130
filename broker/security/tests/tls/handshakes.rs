//! Handshakes in memory between a listener's and a client's configuration.

use rustls::{ClientConnection, Connection, ServerConnection};
use security::tls::{ClientAuth, TlsContext, explain};

use super::support::{Files, NEW_KEY, shake_hands};

/// Runs a handshake. Returns the negotiated TLS version and cipher suite, or the first error on either side.
fn handshake(
    server: &TlsContext,
    client_auth: ClientAuth,
    client: &TlsContext,
    host: &'static str,
) -> Result<String, String> {
    let mut from =
        Connection::from(ClientConnection::new(client.client().unwrap(), host.try_into().unwrap()).unwrap());
    let mut to = Connection::from(ServerConnection::new(server.server(client_auth).unwrap()).unwrap());
    shake_hands(&mut from, &mut to).map_err(|error| explain(&error))?;
    Ok(format!("{:?} {:?}", to.protocol_version().unwrap(), to.negotiated_cipher_suite().unwrap()))
}

#[test]
#[ignore = "needs openssl"]
fn the_host_must_be_an_alternative_name_or_else_the_common_name() {
    let files = Files::new();
    files.issue("plain", "/CN=localhost", "basicConstraints=CA:false");
    files.issue("other", "/CN=localhost", "subjectAltName=DNS:other");
    let client = files.load("", &[]).unwrap();
    let unchecked = files.load("", &[("ssl.endpoint.identification.algorithm", "")]).unwrap();
    for (store, host, is_accepted) in [
        ("node.store", "localhost", true),
        ("node.store", "127.0.0.1", true),
        ("node.store", "node", false),
        ("plain.store", "localhost", true),
        ("plain.store", "127.0.0.1", false),
        ("other.store", "localhost", false),
    ] {
        let server = files.load(store, &[]).unwrap();
        let result = handshake(&server, ClientAuth::None, &client, host);
        assert_eq!(result.is_ok(), is_accepted, "{store} {host}");
        assert!(result.err().is_none_or(|error| error.contains("(SAN)")));
        assert_eq!(server.check_host(host).is_ok(), is_accepted);
        handshake(&server, ClientAuth::None, &unchecked, host).unwrap();
    }
    let foreign = Files::new().load("node.store", &[]).unwrap();
    assert!(
        handshake(&foreign, ClientAuth::None, &unchecked, "localhost").unwrap_err().contains("trust store")
    );
}

#[test]
#[ignore = "needs openssl"]
fn a_self_signed_certificate_is_trusted_only_if_it_is_in_the_trust_store() {
    let files = Files::new();
    for name in ["own", "twin"] {
        files.run(&format!("openssl req -x509 {NEW_KEY} -subj /CN=localhost -keyout {name}.key -out {name}.pem; cat {name}.* >{name}"));
    }
    let [own, twin] =
        ["own", "twin"].map(|store| files.load(store, &[("ssl.truststore.location", "own.pem")]).unwrap());
    handshake(&own, ClientAuth::Required, &own, "localhost").unwrap();
    handshake(&own, ClientAuth::Requested, &twin, "localhost").unwrap_err();
    handshake(&twin, ClientAuth::None, &own, "localhost").unwrap_err();
}

#[test]
#[ignore = "needs openssl"]
fn a_client_certificate_is_needed_only_if_it_is_required() {
    let files = Files::new();
    let (server, anonymous) = (files.load("node.store", &[]).unwrap(), files.load("", &[]).unwrap());
    handshake(&server, ClientAuth::Requested, &anonymous, "localhost").unwrap();
    let error = handshake(&server, ClientAuth::Required, &anonymous, "localhost").unwrap_err();
    assert!(error.contains("ssl.client.auth=required"), "{error}");
}

#[test]
#[ignore = "needs openssl"]
fn client_certificates_need_a_trust_store_of_their_own() {
    let files = Files::new();
    let settings = [("ssl.keystore.location".to_owned(), files.path("node.store"))];
    let context = TlsContext::load(&settings.into()).unwrap();
    context.server(ClientAuth::None).unwrap();
    for client_auth in [ClientAuth::Requested, ClientAuth::Required] {
        assert_eq!(context.server(client_auth).unwrap_err().origin, "ssl.truststore.location");
    }
}

#[test]
#[ignore = "needs openssl"]
fn nodes_with_rsa_pss_keys_accept_each_other() {
    let files = Files::new();
    files.run("openssl req -x509 -newkey rsa-pss -nodes -subj /CN=localhost -keyout pss.key -out pss.pem; cat pss.* >pss");
    let node = files.load("pss", &[("ssl.truststore.location", "pss.pem")]).unwrap();
    handshake(&node, ClientAuth::Required, &node, "localhost").unwrap();
}

#[test]
#[ignore = "needs openssl"]
fn only_the_enabled_versions_and_cipher_suites_are_negotiated() {
    const PROTOCOLS: &str = "ssl.enabled.protocols";
    const SUITES: &str = "ssl.cipher.suites";
    let files = Files::new();
    let negotiate = |server: &[(&str, &str)], client: &[(&str, &str)]| {
        handshake(
            &files.load("node.store", server).unwrap(),
            ClientAuth::None,
            &files.load("", client).unwrap(),
            "localhost",
        )
    };
    assert!(negotiate(&[], &[]).unwrap().starts_with("TLSv1_3"));
    assert!(negotiate(&[(PROTOCOLS, "TLSv1.2,TLSv1.1,TLSv1")], &[]).unwrap().starts_with("TLSv1_2"));
    assert_eq!(
        negotiate(&[(SUITES, "TLS_AES_128_GCM_SHA256")], &[]).unwrap(),
        "TLSv1_3 TLS13_AES_128_GCM_SHA256"
    );
    let old = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    assert_eq!(negotiate(&[(SUITES, old)], &[]).unwrap(), format!("TLSv1_2 {old}"));
    assert!(negotiate(&[(PROTOCOLS, "TLSv1.3")], &[(PROTOCOLS, "TLSv1.2")]).unwrap_err().contains(PROTOCOLS));
    for unsupported in [(PROTOCOLS, "TLSv1"), (SUITES, "TLS_RSA_WITH_AES_128_CBC_SHA")] {
        assert_eq!(files.load("node.store", &[unsupported]).unwrap_err().origin, unsupported.0);
    }
}
