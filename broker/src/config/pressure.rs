//! The broker keys for a log directory that is filling.

use super::table::keys;

keys! {
    /// The typed values of the keys for a log directory that is filling.
    PressureConfig,
    /// The definitions of those keys.
    PRESSURE,
    []
}
