//! Terminal output and prompts.

#[macro_use]
mod print;

mod consent;
mod failures;
mod output;
mod password;
mod progress;
mod signals;
mod table;
mod text;

pub use consent::{Consent, ask, is_interactive};
pub use failures::Failures;
pub(crate) use failures::is_unauthorized;
pub use output::Output;
pub(crate) use password::read_password;
pub use print::{output_error, write_stderr, write_stdout};
pub use progress::Progress;
pub(crate) use signals::StopSignals;
pub use signals::is_hang_up_ignored;
pub use table::Table;
pub use text::{bytes, count, duration, list, or_dash, printable, quote};
