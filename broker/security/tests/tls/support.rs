//! Test helpers that create a certificate authority in a temporary directory and run TLS handshakes in memory.

use std::process::Command;

use rustls::Connection;
use security::tls::{Settings, TlsContext, TlsError};
use tempfile::TempDir;

pub(crate) const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";

/// Runs a TLS handshake in memory, and returns the first error of the client or the server.
pub(crate) fn shake_hands<'a>(
    mut from: &'a mut Connection,
    mut to: &'a mut Connection,
) -> Result<(), rustls::Error> {
    while from.is_handshaking() || to.is_handshaking() {
        let mut bytes = Vec::new();
        from.write_tls(&mut bytes).unwrap();
        let mut unread = bytes.as_slice();
        while !unread.is_empty() {
            to.read_tls(&mut unread).unwrap();
            to.process_new_packets()?;
        }
        std::mem::swap(&mut from, &mut to);
    }
    Ok(())
}

pub(crate) struct Files(TempDir);

impl Files {
    /// Creates a temporary directory with a CA (`ca.pem`), and a `localhost` certificate and key (`node.pem`,
    /// `node.key`).
    pub(crate) fn new() -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        files.run(&format!("openssl req -x509 {NEW_KEY} -subj /CN=ca -keyout ca.key -out ca.pem"));
        files.issue("node", "/CN=node", "subjectAltName=DNS:localhost,IP:127.0.0.1");
        files
    }

    pub(crate) fn run(&self, script: &str) {
        let output = Command::new("bash").args(["-ec", script]).current_dir(&self.0).output().unwrap();
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Issues a certificate from the test CA. Writes the key to `NAME.key`, the certificate to `NAME.pem`, and both
    /// to `NAME.store`.
    pub(crate) fn issue(&self, name: &str, subject: &str, extension: &str) {
        self.run(&format!(
            "openssl req {NEW_KEY} -utf8 -subj '{subject}' -keyout {name}.key -out {name}.csr
             openssl x509 -req -in {name}.csr -CA ca.pem -CAkey ca.key -extfile <(echo {extension}) -out {name}.pem
             cat {name}.key {name}.pem >{name}.store"
        ));
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    /// Loads the key store `store`, with `ca.pem` as the trust store. `more` holds extra settings, whose
    /// `*.location` paths are relative to the test directory.
    pub(crate) fn load(&self, store: &str, more: &[(&str, &str)]) -> Result<TlsContext, TlsError> {
        let common = [("ssl.keystore.location", store), ("ssl.truststore.location", "ca.pem")];
        let settings = common.iter().chain(more).map(|(key, value)| {
            let is_file = key.ends_with("location") && !value.is_empty();
            ((*key).to_owned(), if is_file { self.path(value) } else { (*value).to_owned() })
        });
        TlsContext::load(&settings.collect::<Settings>())
    }
}
