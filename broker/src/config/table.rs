//! Declares a table of broker keys together with the struct that holds their typed values.

use super::key::{ConfigError, Key, Kind, Properties, Update, Value};

/// Declares a table of config keys and a struct of their parsed values. Takes the struct's name, the table's name,
/// the tables that it includes, and its own rows. A row has the documentation, field, type, key name, kind,
/// default, and when a change takes effect.
///
/// `TABLE + KEY` adds a key that is validated but has no struct field. It exists because adding a field to an already
/// released public struct would be a breaking change.
macro_rules! keys {
    (
        $(#[doc = $config_doc:literal])+ $config:ident,
        $(#[doc = $table_doc:literal])+ $table:ident $(+ $added:ident)*,
        [$($(#[doc = $part_doc:literal])+ $part:ident: $part_type:ty = $part_table:ident,)*]
        $($(#[doc = $doc:literal])+ $field:ident: $type:ty = $name:literal, $kind:expr, $default:expr, $update:ident;)*
    ) => {
        $(#[doc = $config_doc])+
        #[derive(Clone, Debug, PartialEq)]
        pub struct $config {
            $($(#[doc = $doc])+ pub $field: $type,)*
            $($(#[doc = $part_doc])+ pub $part: $part_type,)*
        }

        $(#[doc = $table_doc])+
        #[allow(unreachable_pub, reason = "only the outermost table is exported")]
        pub static $table: &[$crate::config::Key] = {
            const OWN: &[$crate::config::Key] = &[$($crate::config::Key {
                name: $name,
                kind: $kind,
                default: $default,
                update: $crate::config::Update::$update,
                documentation: concat!($($doc),+),
            }),*];
            const ADDED: &[$crate::config::Key] = &[$($added),*];
            &$crate::config::table::concat::<{ OWN.len() + ADDED.len() $(+ $part_table.len())* }>(&[OWN, ADDED $(, $part_table)*])
        };

        impl $config {
            /// Parses the configs from `properties`, using the default for each key that is not set.
            ///
            /// # Errors
            /// When a value is invalid for its key.
            pub fn read(properties: &$crate::config::Properties) -> Result<Self, $crate::config::ConfigError> {
                $(properties.get($added.name).map(|value| $added.check(value)).transpose()?;)*
                let mut keys = $table.iter();
                Ok(Self {
                    $($field: $crate::config::table::read::<$type>(keys.next(), $name, properties)?,)*
                    $($part: <$part_type>::read(properties)?,)*
                })
            }
        }
    };
}
pub(super) use keys;

pub(super) fn read<T: Value>(
    key: Option<&Key>,
    name: &str,
    properties: &Properties,
) -> Result<T, ConfigError> {
    let given = properties.get(name).map(String::as_str);
    if let (Some(key), Some(value)) = (key, given) {
        key.check(value)?;
    }
    T::read(given.or_else(|| key?.default))
        .ok_or_else(|| ConfigError::new(name, given.unwrap_or_default(), "a value is needed"))
}

/// Joins tables whose lengths add up to `N`.
#[expect(clippy::indexing_slicing, reason = "it runs at compile time, where a wrong index fails the build")]
pub(super) const fn concat<const N: usize>(tables: &[&[Key]]) -> [Key; N] {
    let unset =
        Key { name: "", kind: Kind::Text, default: None, update: Update::ReadOnly, documentation: "" };
    let mut keys = [unset; N];
    let mut filled = 0;
    let mut table = 0;
    while table < tables.len() {
        let mut row = 0;
        while row < tables[table].len() {
            keys[filled] = tables[table][row];
            (filled, row) = (filled + 1, row + 1);
        }
        table += 1;
    }
    keys
}
