//! Deprecated aliases of renamed public items. Each is re-exported at its original path.

use crate::fault::AttributeOverride;

/// The former name of [`AttributeOverride`].
#[deprecated(note = "renamed to `AttributeOverride`")]
pub type Pretence = AttributeOverride;
