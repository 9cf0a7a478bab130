//! Print macros that do not panic, so that a command finishes its work when its output is on a full disk or a closed
//! pipe.

use std::fmt::Arguments;
use std::io::{self, ErrorKind, Write as _};
use std::sync::OnceLock;

static OUTPUT_ERROR: OnceLock<io::Error> = OnceLock::new();

/// The first error in writing to standard output. A closed pipe is none, since a reader such as `head` may exit
/// early.
#[must_use]
pub fn output_error() -> Option<&'static io::Error> {
    OUTPUT_ERROR.get()
}

#[doc(hidden)]
pub fn write_stdout(text: Arguments<'_>) {
    let mut stdout = anstream::stdout().lock();
    if let Err(error) = stdout.write_fmt(text).and_then(|()| stdout.flush())
        && error.kind() != ErrorKind::BrokenPipe
    {
        OUTPUT_ERROR.get_or_init(|| error);
    }
}

#[doc(hidden)]
pub fn write_stderr(text: Arguments<'_>) {
    // There is nowhere to report this error.
    let _ = anstream::stderr().write_fmt(text);
}

/// Like [`std::print!`], but keeps an error for [`output_error`].
#[macro_export]
macro_rules! print {
    ($($argument:tt)*) => { $crate::terminal::write_stdout(format_args!($($argument)*)) };
}

/// Like [`std::println!`], but keeps an error for [`output_error`].
#[macro_export]
macro_rules! println {
    ($($argument:tt)*) => { $crate::terminal::write_stdout(format_args!("{}\n", format_args!($($argument)*))) };
}

/// Like [`std::eprint!`], but ignores errors.
#[macro_export]
macro_rules! eprint {
    ($($argument:tt)*) => { $crate::terminal::write_stderr(format_args!($($argument)*)) };
}

/// Like [`std::eprintln!`], but ignores errors.
#[macro_export]
macro_rules! eprintln {
    ($($argument:tt)*) => { $crate::terminal::write_stderr(format_args!("{}\n", format_args!($($argument)*))) };
}
