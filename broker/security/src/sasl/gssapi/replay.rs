//! An in-memory Kerberos replay cache. It replaces MIT Kerberos' file-based cache, which would make logins fail on a
//! full disk.

use std::collections::{HashSet, VecDeque};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{SHA256, digest};
use parking_lot::Mutex;

/// How long the replay cache keeps an authenticator: twice Kerberos' default clock skew of five minutes.
const RETENTION: Duration = Duration::from_secs(10 * 60);
/// The replay cache's capacity, beyond which the oldest entries are evicted. Only valid tickets add entries.
const ENTRIES_MAX: usize = 1 << 20;

/// The replay cache key: a digest of the token's encrypted authenticator. The rest of the token is excluded, because
/// an attacker can change it without the session key and so make a replayed token look new.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Fingerprint([u8; 16]);

#[derive(Default)]
struct Cache {
    seen: HashSet<Fingerprint>,
    order: VecDeque<(Instant, Fingerprint)>,
}

impl Fingerprint {
    /// Finds the authenticator in an initial context token (RFC 4121) with an AP-REQ (RFC 4120).
    pub(super) fn of(mut token: &[u8]) -> Option<Self> {
        let mut inner = take(&mut token, 0x60)?;
        take(&mut inner, 0x06)?;
        let mut request = take(&mut take(&mut inner.strip_prefix(&[1, 0])?, 0x6e)?, 0x30)?;
        for field in 0xa0..=0xa3 {
            take(&mut request, field)?;
        }
        let mut encrypted = take(&mut take(&mut request, 0xa4)?, 0x30)?;
        take(&mut encrypted, 0xa0)?;
        // Skip the optional key version number (`kvno`).
        let _ = take(&mut encrypted, 0xa1);
        let cipher = take(&mut take(&mut encrypted, 0xa2)?, 0x04)?;
        digest(&SHA256, cipher).as_ref().first_chunk().copied().map(Self)
    }

    /// Adds this authenticator to the replay cache, and returns false if it was already there. All listeners share
    /// the cache, because they may share a service principal.
    pub(super) fn is_first_use(self) -> bool {
        static CACHE: LazyLock<Mutex<Cache>> = LazyLock::new(Mutex::default);
        let mut cache = CACHE.lock();
        while let Some(&(time, oldest)) = cache.order.front()
            && (time.elapsed() > RETENTION || cache.order.len() >= ENTRIES_MAX)
        {
            cache.order.pop_front();
            cache.seen.remove(&oldest);
        }
        let is_new = cache.seen.insert(self);
        if is_new {
            cache.order.push_back((Instant::now(), self));
        }
        is_new
    }
}

/// Consumes the next DER element and returns its content. Returns `None` if the element does not have the given
/// `tag`.
fn take<'a>(input: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let (first, rest) = input.strip_prefix(&[tag])?.split_first()?;
    let (length, rest) = match *first {
        0..=0x7f => (usize::from(*first), rest),
        0x81..=0x84 => {
            let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit)), rest)
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    *input = rest;
    Some(content)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
        let content = parts.concat();
        [&[tag, 0x81, content.len() as u8][..], &content].concat()
    }

    fn token(options: &[u8], cipher: &[u8], trailer: &[u8]) -> Vec<u8> {
        let encrypted = element(0x30, &[&[0xa0, 0], &element(0xa2, &[&element(0x04, &[cipher])])]);
        let fields: [&[u8]; 5] = [
            &[0xa0, 0, 0xa1, 0],
            &element(0xa2, &[options]),
            &[0xa3, 0],
            &element(0xa4, &[&encrypted]),
            trailer,
        ];
        element(0x60, &[&[0x06, 0, 1, 0], &element(0x6e, &[&element(0x30, &fields)])])
    }

    #[test]
    fn changing_the_unprotected_fields_does_not_hide_a_replay() {
        let is_first_use = |token: Vec<u8>| Fingerprint::of(&token).unwrap().is_first_use();
        assert!(is_first_use(token(b"a", b"one", b"")));
        assert!(!is_first_use(token(b"b", b"one", b"more")));
        assert!(is_first_use(token(b"a", b"two", b"")));
    }

    #[test]
    fn a_truncated_or_changed_token_does_not_panic() {
        let whole = token(b"a", b"one", b"");
        for at in 0..whole.len() {
            assert!(Fingerprint::of(&whole[..at]).is_none());
            for byte in 0..=u8::MAX {
                Fingerprint::of(&[&whole[..at], &[byte], &whole[at + 1..]].concat());
            }
        }
    }
}
