//! Released names that have been replaced. Each is re-exported at its released path.

use crate::fault::AttributeOverride;

/// The former name of [`AttributeOverride`].
#[deprecated(note = "renamed to `AttributeOverride`")]
pub type Pretence = AttributeOverride;
