//! The identity that a client authenticated as.

use std::fmt;
use std::sync::Arc;

/// The identity of a connection's client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Principal {
    /// The principal type. Kafka's built-in principals all have the type `User`.
    pub kind: Arc<str>,
    /// The name within its kind.
    pub name: Arc<str>,
}

impl Principal {
    /// The principal of an unauthenticated client.
    #[must_use]
    pub fn anonymous() -> Self {
        Self { kind: "User".into(), name: "ANONYMOUS".into() }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}
