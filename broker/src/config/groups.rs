//! The broker keys for group protocols and the limits of group configs.

use super::table::keys;

keys! {
    /// The typed values of the keys for group protocols and the limits of group configs.
    GroupsConfig,
    /// The definitions of those keys.
    GROUPS,
    []
}
