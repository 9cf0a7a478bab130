//! Client quotas: measures each client's use of this node, and says for how long to throttle it.

mod bucket;
mod table;

use std::hash::{BuildHasher as _, Hash, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use metadata::MetadataImage;
use metadata::image::AccessImage;
pub(crate) use metadata::quota::Quota;
use parking_lot::{Mutex, RwLock};
use quick_cache::sync::Cache;
use tokio::time::Instant;

use crate::config::BrokerConfig;
use bucket::{Bucket, Rate};
use table::Table;

/// The maximum number of token buckets. Beyond it, the least used bucket is evicted, and its client's past usage is
/// forgotten.
const BUCKETS_MAX: usize = 100_000;
/// The longest throttle time under the request quota, and the longest delay of a new connection, as in Kafka.
const WINDOW: Duration = Duration::from_secs(1);

/// The client quotas that a broker or controller enforces, and each client's usage of them.
#[derive(Debug)]
pub(crate) struct Quotas {
    /// The cached quota lookup table, with the metadata that it was built from.
    table: RwLock<(AccessImage, Arc<Table>)>,
    usage: Arc<Usage>,
}

#[derive(Debug)]
struct Usage {
    /// The token buckets. They are keyed by a hash of the client's identity, because a client id can be 32 KiB long.
    buckets: Cache<u64, Arc<Mutex<Bucket>>>,
    hasher: RandomState,
    burst: Duration,
    mutation_burst: Duration,
}

/// A snapshot of the configured quotas, with access to the token buckets that track clients' usage.
#[derive(Clone, Debug)]
pub struct Meter {
    table: Arc<Table>,
    usage: Arc<Usage>,
}

/// The token bucket and rate that track one client's usage of one quota.
#[derive(Clone, Debug)]
pub(crate) struct Account {
    bucket: Arc<Mutex<Bucket>>,
    rate: Rate,
    throttle_max: Duration,
}

impl Quotas {
    pub(crate) fn new(config: &BrokerConfig) -> Self {
        let burst = |count: i32, seconds: i32| {
            Duration::from_secs(seconds.unsigned_abs().into()) * count.unsigned_abs()
        };
        let usage = Usage {
            buckets: Cache::new(BUCKETS_MAX),
            hasher: RandomState::new(),
            burst: burst(config.quota_window_num, config.quota_window_size_seconds),
            mutation_burst: burst(
                config.controller_quota_window_num,
                config.controller_quota_window_size_seconds,
            ),
        };
        Self { table: RwLock::default(), usage: Arc::new(usage) }
    }

    /// Returns the quotas in force according to `image`, or `None` if no quota is configured.
    pub(crate) fn meter(&self, image: &MetadataImage) -> Option<Meter> {
        let access = image.access();
        if access.quotas.is_empty() {
            return None;
        }
        if !self.table.read().0.quotas.ptr_eq(&access.quotas) {
            *self.table.write() = (access.clone(), Arc::new(Table::new(image)));
        }
        Some(Meter { table: Arc::clone(&self.table.read().1), usage: Arc::clone(&self.usage) })
    }
}

impl Meter {
    /// Returns the client's token bucket for `quota`, if a limit applies. Request time is counted in seconds,
    /// controller mutations in partitions, and the other quotas in bytes.
    pub(crate) fn account(&self, quota: Quota, user: &str, client_id: &str) -> Option<Account> {
        let applicable = self.table.of_client(quota, user, client_id)?;
        let key = (quota, applicable.shared_by);
        let burst = self.usage.burst;
        // Start the byte rate and request time buckets with only one second of tokens (`WINDOW`). With a full bucket,
        // a short-lived client could exceed its quota and finish before it is ever throttled.
        Some(match quota {
            Quota::Mutations => {
                let burst = self.usage.mutation_burst;
                self.usage.account(key, Rate { per_second: applicable.value, burst }, burst)
            }
            Quota::RequestTime => {
                let rate = Rate { per_second: applicable.value / 100.0, burst };
                Account { throttle_max: WINDOW, ..self.usage.account(key, rate, WINDOW) }
            }
            _ => self.usage.account(key, Rate { per_second: applicable.value, burst }, WINDOW),
        })
    }

    /// Counts a new connection against the connection rate quota of `address`. Returns how long to delay the
    /// connection, or `None` if the address is so far over its quota that the connection must be refused.
    pub(crate) fn connection_delay(&self, address: IpAddr) -> Option<Duration> {
        let Some(per_second) = self.table.of_address(address) else { return Some(Duration::ZERO) };
        let account = self.usage.account(address, Rate { per_second, burst: self.usage.burst }, WINDOW);
        let delay = account.charge(1.0);
        if delay > WINDOW {
            account.charge(-1.0);
        }
        (delay <= WINDOW).then_some(delay)
    }
}

impl Usage {
    fn account(&self, key: impl Hash, rate: Rate, initial: Duration) -> Account {
        let new =
            || Arc::new(Mutex::new(Bucket::new(rate.per_second * initial.as_secs_f64(), Instant::now())));
        // Include the rate in the key, so that changing a quota starts a new bucket and discards the debt built up
        // under the old rate.
        let key = self.hasher.hash_one((key, rate.per_second.to_bits()));
        let Ok(bucket) = self.buckets.get_or_insert_with(&key, || Ok::<_, std::convert::Infallible>(new()));
        Account { bucket, rate, throttle_max: Duration::MAX }
    }
}

impl Account {
    /// Counts usage, and returns the throttle time.
    pub(crate) fn charge(&self, amount: f64) -> Duration {
        self.rate
            .throttle_time(self.bucket.lock().take(amount, self.rate, Instant::now()))
            .min(self.throttle_max)
    }

    /// The amount that can be used before the client is throttled; negative while it is throttled.
    pub(crate) fn available(&self) -> f64 {
        self.bucket.lock().take(0.0, self.rate, Instant::now())
    }

    /// The quota's rate per second.
    pub(crate) fn per_second(&self) -> f64 {
        self.rate.per_second
    }
}
