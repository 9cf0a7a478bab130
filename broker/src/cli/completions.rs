//! `plimsoll completions`

use clap::Args;
use clap_complete::Shell;

#[derive(Debug, Args)]
pub(super) struct Completions {
    /// The shell.
    shell: Shell,
}

impl Completions {
    pub(super) fn run(self) -> anyhow::Result<()> {
        // Generate into a buffer, because `clap_complete` panics on a write error such as a closed pipe.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut super::command(), "plimsoll", &mut script);
        print!("{}", String::from_utf8(script)?);
        Ok(())
    }
}
