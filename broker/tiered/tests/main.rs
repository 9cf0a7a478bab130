//! The integration tests of `tiered`, in one binary.
#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

#[cfg(feature = "cloud")]
mod gateway;
#[allow(dead_code, reason = "the tests of `storage` use the rest")]
#[path = "../../storage/tests/replicas/machine.rs"]
mod machine;
mod remote_log;
#[allow(dead_code, reason = "the tests of `storage` use the rest")]
#[path = "../../storage/tests/replicas/replica.rs"]
mod replica;
mod restores;
#[cfg(feature = "cloud")]
mod s3;
#[cfg(feature = "cloud")]
mod slow_link;
mod stale_transactions;
