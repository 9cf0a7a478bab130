//! Caches validated certificate chains, so that reconnecting peers skip validation. The result depends only on the
//! time and the trust store, and replacing the trust store also replaces this cache.

use std::collections::HashMap;
use std::ops::Range;

use aws_lc_rs::digest::{Context, SHA256};
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, ServerName};

use super::profile::Role;

/// The maximum number of cached chains, which take about 0.5 MiB. Only trusted peers can add entries.
const ENTRIES_MAX: usize = 4096;

/// The cache key: a digest of all inputs to chain validation except the current time.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Fingerprint(Box<[u8]>);

impl Fingerprint {
    pub(super) fn of(
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        role: Role,
        host: Option<&ServerName<'_>>,
    ) -> Self {
        let host = host.map(ServerName::to_str).unwrap_or_default();
        let role = [role as u8];
        let mut digest = Context::new(&SHA256);
        for part in [&role, host.as_bytes(), own].into_iter().chain(issuers.iter().map(AsRef::as_ref)) {
            digest.update(&part.len().to_be_bytes());
            digest.update(part);
        }
        Self(digest.finish().as_ref().into())
    }
}

/// Maps each accepted chain to the period, in Unix seconds, in which all certificates on its path are valid.
#[derive(Debug, Default)]
pub(super) struct AcceptedChains(Mutex<HashMap<Fingerprint, Range<i64>>>);

impl AcceptedChains {
    pub(super) fn contains(&self, chain: &Fingerprint, now_s: i64) -> bool {
        self.0.lock().get(chain).is_some_and(|validity| validity.contains(&now_s))
    }

    pub(super) fn insert(&self, chain: Fingerprint, validity: Range<i64>) {
        let mut chains = self.0.lock();
        if chains.len() >= ENTRIES_MAX {
            chains.clear();
        }
        chains.insert(chain, validity);
    }
}
