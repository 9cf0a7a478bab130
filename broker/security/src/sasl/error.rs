//! Errors of SASL settings and exchanges. None of them holds a secret.

/// A setting that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {reason}")]
pub struct SettingError {
    /// The key, with its listener prefix if it has one.
    pub key: String,
    /// The cause and the remedy.
    pub reason: String,
}

/// A failed SASL authentication. `Display` shows the cause, which is for the local log and not for the peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{cause}")]
pub struct AuthenticationError {
    cause: String,
    client_message: String,
}

impl AuthenticationError {
    /// Creates an error whose `cause` is only logged locally and is not sent to the peer.
    pub fn new(cause: impl Into<String>) -> Self {
        Self { cause: cause.into(), client_message: String::new() }
    }

    pub(super) fn malformed(message: &str) -> Self {
        Self::new(format!("the {message} is malformed"))
    }

    pub(super) fn finished() -> Self {
        Self::new("a message arrived after the exchange had ended")
    }

    /// Sets the error message that is sent to the client, unless one is already set.
    pub(super) fn telling(mut self, message: impl Into<String>) -> Self {
        if self.client_message.is_empty() {
            self.client_message = message.into();
        }
        self
    }

    /// The error message for the SaslAuthenticate response.
    #[must_use]
    pub fn client_message(&self) -> &str {
        if self.client_message.is_empty() { "Authentication failed" } else { &self.client_message }
    }
}

/// Makes text from a peer safe to log by truncating it, quoting it and escaping control characters.
pub(super) fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(128).collect::<String>())
}

/// Decodes a SASL message as UTF-8.
pub(super) fn utf8(message: &[u8]) -> Result<&str, AuthenticationError> {
    str::from_utf8(message).map_err(|_| AuthenticationError::new("a SASL message is not UTF-8"))
}
