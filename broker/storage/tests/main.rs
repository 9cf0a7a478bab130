//! The integration tests of `storage`. They are one binary, so that the crate is linked once.
#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]
#![allow(clippy::disallowed_methods, reason = "tests write files of their own")]

mod bad_sectors;
mod charges;
mod compaction;
mod crashes;
mod damage;
mod deleted_files;
mod departures;
mod duplicates;
mod failing_disk;
mod full_disk;
mod kafka_format;
mod log_limit;
mod nothing_is_lost;
mod order;
mod placement;
mod power_loss;
mod real_filesystems;
mod relocation;
mod replicas;
mod reserve;
mod retries;
mod slow_disk;
mod staying_online;
mod support;
