//! The client addresses that an ACL applies to.

use std::net::IpAddr;

/// The parsed host of an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HostPattern {
    Any,
    /// The addresses that begin with the same `bits` as `address`.
    Network {
        address: IpAddr,
        bits: u32,
    },
    /// Matches no client. Kafka accepts any string as the host, such as a host name, but compares it only with IP
    /// addresses.
    Nothing,
}

impl HostPattern {
    pub(super) fn new(text: &str) -> Self {
        if text == "*" {
            return Self::Any;
        }
        if text.contains('/') {
            return Self::network(text).unwrap_or(Self::Nothing);
        }
        match text.parse() {
            Ok(address) if java_text(address) == text => Self::Network { address, bits: width(address) },
            _ => Self::Nothing,
        }
    }

    /// Parses CIDR notation.
    pub(super) fn network(text: &str) -> Option<Self> {
        let (address, bits) = text.split_once('/')?;
        let address = if address.contains(':') { IpAddr::V6(address.parse().ok()?) } else { ipv4(address)? };
        let bits = number(bits).filter(|bits| *bits <= width(address))?;
        Some(Self::Network { address, bits })
    }

    pub(super) fn matches(self, client: IpAddr) -> bool {
        let (address, bits) = match self {
            Self::Any => return true,
            Self::Nothing => return false,
            Self::Network { address, bits } => (address, bits),
        };
        // Canonicalize the address, because a dual-stack socket reports an IPv4 client as `::ffff:a.b.c.d`.
        match (address, client.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(client)) => {
                (own.to_bits() ^ client.to_bits()).leading_zeros() >= bits
            }
            (IpAddr::V6(own), IpAddr::V6(client)) => {
                (own.to_bits() ^ client.to_bits()).leading_zeros() >= bits
            }
            _ => false,
        }
    }
}

/// Parses an IPv4 address. Unlike the standard parser, it accepts leading zeros, as Kafka does in CIDR notation.
fn ipv4(text: &str) -> Option<IpAddr> {
    let octets: Option<Vec<u8>> = text.split('.').map(|octet| number(octet)?.try_into().ok()).collect();
    <[u8; 4]>::try_from(octets?).ok().map(IpAddr::from)
}

fn number(text: &str) -> Option<u32> {
    text.parse().ok().filter(|_| text.len() <= 3 && text.bytes().all(|byte| byte.is_ascii_digit()))
}

const fn width(address: IpAddr) -> u32 {
    if address.is_ipv4() { 32 } else { 128 }
}

/// Formats an address as Java does, which is the only form that matches in a Kafka ACL: IPv6 has all eight groups,
/// without `::` or leading zeros.
fn java_text(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|group| format!("{group:x}")).join(":"),
    }
}
