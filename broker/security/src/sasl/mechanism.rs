//! The names of the SASL mechanisms.

use std::fmt;

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mechanism {
    /// A name and a password in the clear (RFC 4616).
    Plain,
    /// A salted challenge and response with SHA-256 (RFC 7677).
    ScramSha256,
    /// A salted challenge and response with SHA-512.
    ScramSha512,
    /// A signed OAuth 2 access token (RFC 7628).
    OauthBearer,
    /// Kerberos 5 (RFC 4752).
    Gssapi,
}

impl Mechanism {
    const ALL: [Self; 5] =
        [Self::Plain, Self::ScramSha256, Self::ScramSha512, Self::OauthBearer, Self::Gssapi];

    /// The name in settings and in SaslHandshake.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::OauthBearer => "OAUTHBEARER",
            Self::Gssapi => "GSSAPI",
        }
    }

    /// The mechanism with exactly this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// Parses the value of a setting.
    pub(super) fn parse(name: &str) -> Result<Self, String> {
        Self::from_name(name).ok_or_else(|| {
            format!("{name:?} is none of the mechanisms {}", Self::ALL.map(Self::name).join(", "))
        })
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
