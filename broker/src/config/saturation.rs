//! The broker keys for a log directory that is full.

use super::table::keys;

keys! {
    /// The typed values of the keys for a log directory that is full.
    SaturationConfig,
    /// The definitions of those keys.
    SATURATION,
    []
}
