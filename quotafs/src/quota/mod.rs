//! Quota limits and usage accounting.
//!
//! [`Limits`] are set on the mount or on a directory in it. The [`Tree`] holds them, and charges each block
//! and inode to all enclosing quotas atomically. [`Extents`] are the blocks that one file is charged for.

mod extents;
mod limits;
mod tree;

pub use extents::{BLOCK_BYTES, Extents, blocks_of, blocks_within};
pub use limits::{AtTheEdge, Limits, LimitsError, WhenFull};
pub use tree::{Grant, QuotaId, Space, Tree};
