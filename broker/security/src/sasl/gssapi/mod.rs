//! GSSAPI (RFC 4752) through MIT Kerberos, which is loaded when a listener or a login needs it.

mod client;
mod context;
mod credential;
mod library;
mod replay;
mod rules;
mod server;

use super::SettingError;
use super::settings::Settings;
pub(super) use client::client;
pub use rules::NameRules;
pub(super) use server::server;

/// The negotiation message that both sides send: "no security layer", with a buffer size of 0. Kafka uses no other
/// layer.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

/// Whether a security layer negotiation message (RFC 4752) has the "no security layer" bit set.
fn allows_no_layer(message: &[u8]) -> bool {
    matches!(message, [layers, _, _, _, ..] if layers & 1 == 1)
}

/// Refuses Kerberos settings in JVM options that MIT Kerberos would not see. Ignoring them could change the
/// default realm, and so the mapping of principals to user names.
fn check_jvm_options(settings: &Settings<'_>) -> Result<(), SettingError> {
    const FILE: &str = "-Djava.security.krb5.conf";
    let used = std::env::var("KRB5_CONFIG").unwrap_or_else(|_| "/etc/krb5.conf".to_owned());
    if settings.get(FILE).is_some_and(|path| path != used) {
        return Err(settings
            .error(FILE, format!("the Kerberos library reads {used}. Set KRB5_CONFIG to this path too")));
    }
    match ["-Djava.security.krb5.realm", "-Djava.security.krb5.kdc"].into_iter().find(|key| settings.has(key))
    {
        Some(key) => {
            Err(settings.error(key, format!("the Kerberos library does not read it. Move it to {used}")))
        }
        None => Ok(()),
    }
}
