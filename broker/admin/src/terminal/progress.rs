//! A line of progress on standard error.

use std::io::{IsTerminal as _, Write as _, stderr};
use std::time::{Duration, Instant};

use super::printable;

/// The minimum interval between progress lines when standard error is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(2);
/// The ANSI escape sequence that clears the current line and everything below it. It also disables line wrapping, so
/// that a long line stays on one row and can be redrawn.
const REDRAW: &str = "\r\x1b[J\x1b[?7l";
const WRAP: &str = "\x1b[?7h";

/// A progress display. On a terminal it redraws one line, which is erased on drop. Otherwise it periodically
/// prints the line if it has changed.
#[derive(Debug, Default)]
pub struct Progress {
    shown: Option<(String, Instant)>,
}

impl Progress {
    /// Displays `line` as the current progress message.
    pub fn show(&mut self, line: &str) {
        let line = printable(line);
        if stderr().is_terminal() {
            draw(&line);
        } else if self
            .shown
            .as_ref()
            .is_none_or(|(shown, at)| *shown != line && at.elapsed() >= LINE_INTERVAL)
        {
            eprintln!("{line}");
        } else {
            return;
        }
        self.shown = Some((line.into_owned(), Instant::now()));
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.shown.is_some() && stderr().is_terminal() {
            draw("");
        }
    }
}

fn draw(line: &str) {
    // Ignore write errors, so that a closed terminal does not stop the command.
    let _ = write!(stderr(), "{REDRAW}{line}{WRAP}");
}
