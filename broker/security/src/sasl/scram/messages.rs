//! Parsers for the messages of SCRAM.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The size limit of the SCRAM client-first message, which the server holds in memory during authentication.
const FIRST_BYTES_MAX: usize = 64 << 10;

/// The GS2 header (RFC 5801), which also begins an OAUTHBEARER message.
pub(in crate::sasl) struct Header<'a> {
    pub(in crate::sasl) text: &'a str,
    /// The identity that the client asks to act as. Empty if the client did not send one.
    pub(in crate::sasl) authorization_id: String,
}

/// Splits a message into its GS2 header and the rest. A demand for channel binding is refused.
pub(in crate::sasl) fn split_header(message: &str) -> Option<(Header<'_>, &str)> {
    let (id, rest) = message.strip_prefix(['n', 'y'])?.strip_prefix(',')?.split_once(',')?;
    let authorization_id = if id.is_empty() { String::new() } else { unescape(id.strip_prefix("a=")?)? };
    Some((Header { text: message.strip_suffix(rest)?, authorization_id }, rest))
}

pub(super) fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut plain = parts.next()?.to_owned();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        plain.push(match code {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        plain.push_str(rest);
    }
    Some(plain)
}

fn nonce(attribute: &str) -> Option<&str> {
    attribute
        .strip_prefix("r=")
        .filter(|nonce| !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic()))
}

pub(super) struct ClientFirst<'a> {
    pub(super) header: Header<'a>,
    /// The message without its header.
    pub(super) bare: &'a str,
    pub(super) user: String,
    pub(super) nonce: &'a str,
    /// Whether the client sent the extension `tokenauth=true` to log in with a delegation token. Other extensions are
    /// ignored.
    pub(super) by_token: bool,
}

impl<'a> ClientFirst<'a> {
    pub(super) fn parse(message: &'a str) -> Option<Self> {
        let (header, bare) = split_header(message).filter(|_| message.len() <= FIRST_BYTES_MAX)?;
        let mut attributes = bare.split(',');
        let user = unescape(attributes.next()?.strip_prefix("n=")?).filter(|user| !user.is_empty())?;
        let nonce = nonce(attributes.next()?)?;
        let mut by_token = false;
        for extension in attributes {
            let (name, value) = extension.split_once('=')?;
            by_token |= name == "tokenauth" && value.eq_ignore_ascii_case("true");
        }
        Some(Self { header, bare, user, nonce, by_token })
    }
}

pub(super) struct ServerFirst<'a> {
    pub(super) nonce: &'a str,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: i32,
}

impl<'a> ServerFirst<'a> {
    pub(super) fn parse(message: &'a str) -> Option<Self> {
        let mut attributes = message.split(',');
        Some(Self {
            nonce: nonce(attributes.next()?)?,
            salt: STANDARD.decode(attributes.next()?.strip_prefix("s=")?).ok()?,
            iterations: attributes.next()?.strip_prefix("i=")?.parse().ok()?,
        })
    }
}

pub(super) struct ClientFinal<'a> {
    pub(super) without_proof: &'a str,
    /// The client's copy of its GS2 header.
    pub(super) header: Vec<u8>,
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
}

impl<'a> ClientFinal<'a> {
    pub(super) fn parse(message: &'a str) -> Option<Self> {
        let (without_proof, proof) = message.rsplit_once(",p=")?;
        let mut attributes = without_proof.split(',');
        Some(Self {
            without_proof,
            header: STANDARD.decode(attributes.next()?.strip_prefix("c=")?).ok()?,
            nonce: nonce(attributes.next()?)?,
            proof: STANDARD.decode(proof).ok()?,
        })
    }
}

/// The signature in the server's last message.
pub(super) fn server_signature(message: &str) -> Option<Vec<u8>> {
    STANDARD.decode(message.split(',').next()?.strip_prefix("v=")?).ok()
}
