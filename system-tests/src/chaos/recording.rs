//! Saves a chaos console session as a scenario file, without overwriting existing files.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};

use crate::plan::action::Action;
use crate::plan::{Plan, PlanStep, Start, Task};

const NUMBER_MAX: u32 = 10_000;

/// Records a session as a scenario file. The file is updated after every step, so it survives a killed session.
pub(crate) struct Recording {
    plan: Plan,
    file: File,
    path: PathBuf,
    /// The number of bytes of the serialized plan already written to the file.
    written_bytes: usize,
}

impl Recording {
    /// Creates the scenario file now, so that a bad path is reported before the session starts.
    pub(crate) fn create(plan: Plan, toml: &Path) -> anyhow::Result<Self> {
        let (file, path) = create_new(toml)?;
        Ok(Self { plan, file, path, written_bytes: 0 })
    }

    /// The path of the scenario file, or `None` if nothing has been written to it yet.
    pub(crate) fn saved(&self) -> Option<&Path> {
        (self.written_bytes > 0).then_some(&self.path)
    }

    pub(super) fn add(
        &mut self,
        at: Duration,
        action: Action,
        failed_within: Option<Duration>,
    ) -> anyhow::Result<()> {
        let timeout = failed_within;
        let may_fail = failed_within.is_some();
        self.plan.steps.push(PlanStep {
            start: Start::At(at),
            task: Task::Do(action),
            timeout,
            may_fail,
            label: None,
        });
        self.write()
    }

    /// Serializes the plan and appends the part not yet written to the file. This works because new steps only
    /// extend the TOML text.
    pub(super) fn write(&mut self) -> anyhow::Result<()> {
        let text = self.plan.to_toml()?;
        let new = text.as_bytes().get(self.written_bytes..).unwrap_or_default();
        self.file.write_all(new).with_context(|| format!("writing {}", self.path.display()))?;
        self.written_bytes = text.len();
        Ok(())
    }

    /// Records the end of the session, and returns a message for the user.
    pub(super) fn finish(&mut self, at: Duration) -> anyhow::Result<String> {
        self.plan.steps.push(PlanStep { start: Start::At(at), ..Task::Sleep(Duration::ZERO).into() });
        self.write()?;
        Ok(format!("saved the session as {}", self.path.display()))
    }

    /// The session so far.
    pub(crate) const fn plan(&self) -> &Plan {
        &self.plan
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        if self.written_bytes == 0 {
            // Ignore the error: at worst, an empty file is left behind.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Creates `name.ext`, or else the first free one of `name-2.ext`, `name-3.ext` and so on.
pub(crate) fn create_new(wanted: &Path) -> anyhow::Result<(File, PathBuf)> {
    if wanted.is_dir() {
        bail!("{} is a directory, not a file name", wanted.display());
    }
    let mut path = wanted.to_owned();
    for number in 2..=NUMBER_MAX {
        match File::create_new(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            result => return Ok((result.with_context(|| format!("creating {}", path.display()))?, path)),
        }
        let mut name = wanted.file_stem().unwrap_or_default().to_owned();
        name.push(format!("-{number}"));
        if let Some(extension) = wanted.extension() {
            name.push(".");
            name.push(extension);
        }
        path.set_file_name(name);
    }
    bail!("{} and its numbered forms up to {NUMBER_MAX} all exist", wanted.display())
}
