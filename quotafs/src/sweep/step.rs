//! The setup, the workload and the check of a sweep.

use std::ffi::OsString;
use std::fmt;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use super::Point;
use crate::script_path;

/// The result of a [function step](Step::function).
pub type StepResult = Result<(), Box<dyn std::error::Error + Send + Sync>>;

/// The setup, workload or check of a sweep: an external command or a Rust function that runs against the mounted test
/// disk.
#[derive(Clone)]
pub struct Step(pub(super) Action);

#[derive(Clone)]
pub(super) enum Action {
    Shell(String),
    Command(Vec<OsString>),
    Function(Arc<dyn Fn(&Context<'_>) -> StepResult + Send + Sync>),
}

impl Step {
    /// Creates a step that runs `script` with `sh -c`, with the mount as its working directory.
    pub fn shell(script: impl AsRef<str>) -> Self {
        Self(Action::Shell(script_path::in_shell(script.as_ref())))
    }

    /// Creates a step that runs a program with arguments, with the mount as its working directory.
    pub fn command(words: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        Self(Action::Command(script_path::in_arguments(words.into_iter().map(Into::into).collect())))
    }

    /// Creates a step that calls `function` in this process, and fails on an error or a panic. A function cannot
    /// be killed, so it has no timeout, and after a power loss its filesystem calls fail until it returns.
    pub fn function(function: impl Fn(&Context<'_>) -> StepResult + Send + Sync + 'static) -> Self {
        Self(Action::Function(Arc::new(function)))
    }

    /// The program and its arguments.
    pub(super) fn words(&self) -> Option<Vec<OsString>> {
        match &self.0 {
            Action::Shell(script) => Some(vec!["sh".into(), "-c".into(), script.into()]),
            Action::Command(words) => Some(words.clone()),
            Action::Function(_) => None,
        }
    }

    /// The step as a script for `sh -c`.
    pub(super) fn script(&self) -> Option<String> {
        match &self.0 {
            Action::Shell(script) => Some(script.clone()),
            Action::Command(words) => shlex::try_join(words.iter().filter_map(|word| word.to_str())).ok(),
            Action::Function(_) => None,
        }
    }
}

impl fmt::Debug for Step {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Step").field(&self.script().as_deref().unwrap_or("function")).finish()
    }
}

/// The environment of a [function step](Step::function).
#[derive(Debug)]
pub struct Context<'a> {
    pub(super) directory: &'a Path,
    pub(super) printed: &'a File,
    pub(super) workload_output: &'a Path,
    pub(super) point: Option<Point>,
}

impl Context<'_> {
    /// The root of the disk.
    pub fn path(&self) -> &Path {
        self.directory
    }

    /// Appends a line to the step's output. A workload uses this to tell the check which writes it has completed.
    pub fn print(&self, line: impl fmt::Display) -> io::Result<()> {
        let mut printed = self.printed;
        printed.write_all(format!("{line}\n").as_bytes())
    }

    /// Returns the lines that the workload printed before it exited or was stopped by a power loss. For use in the
    /// check step.
    pub fn output(&self) -> io::Result<String> {
        Ok(String::from_utf8_lossy(&std::fs::read(self.workload_output)?).into_owned())
    }

    /// Returns the fault that was injected into the workload, if any. For use in the check step.
    pub fn point(&self) -> Option<Point> {
        self.point
    }
}
