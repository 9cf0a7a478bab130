//! `host:port`, where the host may be an IPv6 address in brackets.

use std::borrow::Cow;

/// Formats `host:port`, with brackets around an IPv6 host. The inverse of [`split`].
#[must_use]
pub fn join(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Splits `address` into the host, without brackets, and the port.
#[must_use]
pub fn split(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let inside = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    Some((inside.unwrap_or(host), port.parse().ok()?))
}

/// Replaces the user and password of each URL in `text`.
#[must_use]
pub fn without_credentials(text: &str) -> Cow<'_, str> {
    if !text.contains('@') {
        return text.into();
    }
    let hide = |after_scheme: &str| {
        // A password may contain a slash or an `@` that should have been escaped.
        let url = after_scheme.split(char::is_whitespace).next().unwrap_or_default();
        match url.rfind('@').and_then(|at| after_scheme.get(at..)) {
            Some(rest) => format!("[hidden]{rest}"),
            None => after_scheme.to_owned(),
        }
    };
    let mut parts = text.split("://");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |all, part| format!("{all}://{}", hide(part))).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_hidden_in_every_url_and_nowhere_else() {
        let text = "to http://me:p@s/s@host:1/x, (https://token@other) as me@example.com at s3://bucket";
        let hidden = "to http://[hidden]@host:1/x, (https://[hidden]@other) as me@example.com at s3://bucket";
        assert_eq!(without_credentials(text), hidden);
    }

    #[test]
    fn an_address_is_read_as_it_was_written() {
        for (host, text) in [("localhost", "localhost:9093"), ("::1", "[::1]:9093"), ("", ":9093")] {
            assert_eq!(join(host, 9093), text);
            assert_eq!(split(text), Some((host, 9093)));
        }
        assert_eq!(split("localhost"), None);
        assert_eq!(split("localhost:http"), None);
    }
}
