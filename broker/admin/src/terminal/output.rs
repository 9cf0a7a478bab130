//! The choice between text for people and JSON for scripts.

use std::fmt::Display;

use clap::Args;
use serde::Serialize;

/// Selects text or JSON output. With `--json`, standard output contains a single JSON document and nothing else.
#[derive(Clone, Copy, Debug, Default, Args)]
#[command(next_help_heading = "Common options", about = None, long_about = None)]
pub struct Output {
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
}

impl Output {
    /// Whether JSON was requested.
    #[must_use]
    pub const fn is_json(self) -> bool {
        self.json
    }

    /// Prints a command's result: `value` as JSON, or else `text`.
    ///
    /// # Errors
    /// If `value` has no JSON form.
    pub fn result(self, value: &impl Serialize, text: impl Display) -> anyhow::Result<()> {
        if self.json {
            println!("{}", serde_json::to_string_pretty(value)?);
        } else {
            self.text(text);
        }
        Ok(())
    }

    /// Prints human-readable text, ending it with a newline. With `--json` the text goes to standard error, so that
    /// standard output stays valid JSON. It also does if standard output fails, so that no plan or undo is lost.
    pub fn text(self, text: impl Display) {
        let text = text.to_string();
        let ending = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
        if !self.json {
            print!("{text}{ending}");
        }
        if self.json || super::output_error().is_some() {
            eprint!("{text}{ending}");
        }
    }
}
