//! Reads a password from the terminal or standard input. Passwords are not taken as arguments, because they would be
//! visible in `ps` and in the shell history.

use std::io::stdin;

use anyhow::{Context as _, ensure};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use super::is_interactive;

/// Reads a password: prompts twice on a terminal, and otherwise reads the first line of standard input.
pub(crate) fn read_password() -> anyhow::Result<String> {
    let password = if is_interactive() {
        let password = read_hidden("Password: ")?;
        ensure!(read_hidden("Again: ")? == password, "the passwords differ");
        password
    } else {
        read_line()?
    };
    ensure!(
        !password.is_empty(),
        "the password is empty; type it on a terminal, or pass it on standard input"
    );
    Ok(password)
}

fn read_hidden(prompt: &str) -> anyhow::Result<String> {
    let original = tcgetattr(stdin())?;
    let mut hidden = original.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    hidden.local_modes.insert(LocalModes::ECHONL);
    tcsetattr(stdin(), OptionalActions::Now, &hidden)?;

    eprint!("{prompt}");
    let line = read_line();
    tcsetattr(stdin(), OptionalActions::Now, &original)?;
    line
}

fn read_line() -> anyhow::Result<String> {
    Ok(stdin().lines().next().transpose().context("reading the password")?.unwrap_or_default())
}
