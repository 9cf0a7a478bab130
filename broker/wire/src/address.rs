//! `host:port`, where the host may be an IPv6 address in brackets.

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

#[cfg(test)]
mod tests {
    use super::*;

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
