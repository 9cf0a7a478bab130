//! Writes the man pages and shell completions of `plimsoll` and `quotafs`, made from their command lines.
//! `ci/packages/build` calls it.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Command, Parser, ValueEnum as _};
use clap_complete::Shell;

/// Writes NAME/man/*.1 and NAME/completions/SHELL for each command.
#[derive(Debug, Parser)]
struct Arguments {
    /// The output directory
    directory: PathBuf,
}

fn main() -> anyhow::Result<()> {
    let Arguments { directory } = Arguments::parse();
    for command in [broker::cli::command(), quotafs::cli::command()] {
        let directory = directory.join(command.get_name());
        write(command, &directory).with_context(|| format!("cannot write {}", directory.display()))?;
    }
    Ok(())
}

fn write(mut command: Command, directory: &Path) -> anyhow::Result<()> {
    let completions = directory.join("completions");
    std::fs::create_dir_all(&completions)?;
    let name = command.get_name().to_owned();
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        let file = shell.to_possible_value().context("a shell without a name")?.get_name().to_owned();
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut command, &name, &mut script);
        std::fs::write(completions.join(file), script)?;
    }
    let pages = directory.join("man");
    // Delete the old man pages, so that none remains for a removed subcommand.
    match std::fs::remove_dir_all(&pages) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error.into()),
        _ => {}
    }
    std::fs::create_dir(&pages)?;
    clap_mangen::generate_to(without_help(command), &pages)?;
    Ok(())
}

/// Disables clap's `help` subcommand, which would generate an extra man page for every other subcommand.
fn without_help(command: Command) -> Command {
    command.disable_help_subcommand(true).mut_subcommands(without_help)
}
