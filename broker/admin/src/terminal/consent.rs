//! Asks the user to confirm changes that cannot be undone.

use std::io::{IsTerminal as _, stdin};

use anyhow::{Context as _, ensure};
use clap::Args;

/// The `--dry-run` and `--yes` options, which decide whether a command applies the changes that it has previewed.
#[derive(Clone, Copy, Debug, Default, Args)]
#[command(about = None, long_about = None)]
pub struct Consent {
    /// Show what would happen, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask. Required without a terminal.
    #[arg(short, long)]
    yes: bool,
}

impl Consent {
    /// Whether `--dry-run` was given.
    #[must_use]
    pub const fn is_dry_run(self) -> bool {
        self.dry_run
    }

    /// Whether `--yes` was given.
    #[must_use]
    pub const fn is_agreed(self) -> bool {
        self.yes
    }

    /// Asks the user `question`, and returns `true` if they agree. No prompt is shown with `--dry-run`, which returns
    /// `false`, or with `--yes`, which returns `true`.
    ///
    /// # Errors
    /// If the user declines, or there is no terminal to ask on.
    pub async fn confirm(self, question: &str) -> anyhow::Result<bool> {
        if self.dry_run || self.yes {
            return Ok(self.proceed());
        }

        ensure!(is_interactive(), "nothing was changed: without a terminal to ask on, this needs --yes");
        let reply = ask(&format!("{question} [y/N] ")).await?.unwrap_or_default();
        ensure!(["y", "yes"].contains(&reply.to_lowercase().as_str()), "nothing was changed");
        Ok(true)
    }

    /// Returns `true` unless this is a dry run. Use it instead of [`confirm`](Self::confirm) for a change that needs
    /// no confirmation prompt.
    #[must_use]
    pub fn proceed(self) -> bool {
        if self.dry_run {
            eprintln!("Dry run: nothing was changed.");
        }
        !self.dry_run
    }
}

/// Whether standard input is a terminal, so that the user can answer prompts.
#[must_use]
pub fn is_interactive() -> bool {
    stdin().is_terminal()
}

/// Prints `prompt` to standard error and reads one line from standard input. Returns `None` at the end of the input.
///
/// # Errors
/// If standard input cannot be read.
pub async fn ask(prompt: &str) -> anyhow::Result<Option<String>> {
    eprint!("{prompt}");
    // Read on a plain thread: Tokio waits for blocking tasks at shutdown, so an interrupted command would hang.
    let (sender, receiver) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || sender.send(stdin().lines().next().transpose()));
    let line = receiver.await?.context("reading the reply")?;
    if line.is_none() {
        eprint!("\n");
    }
    Ok(line.map(|line| line.trim().to_owned()))
}
