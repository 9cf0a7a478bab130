//! Keeps the state of failed runs, with a command that replays them.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::input::INPUT;
use super::job::{DISK, TRACE};
use super::{Failure, Point, Sweep, tree};

/// Copies each failure's artifacts from the temporary work directory to a permanent one. Each comes with the point
/// whose artifacts it has. `copied_input` is the temporary copy of an input that cannot be read again.
pub(super) fn failures(
    sweep: &Sweep,
    copied_input: Option<&Path>,
    failures: Vec<(Failure, Point)>,
) -> io::Result<Vec<Failure>> {
    if failures.is_empty() {
        return Ok(Vec::new());
    }
    let directory = match &sweep.save_to {
        Some(directory) => std::path::absolute(directory)?,
        None => tempfile::Builder::new().prefix("quotafs-failures-").tempdir()?.keep(),
    };
    let mut causes_at = BTreeMap::<Point, usize>::new();
    let save = |(failure, point): (Failure, Point)| {
        let number = causes_at.entry(point).or_default();
        *number += 1;
        let saved = free_name(&directory, point, *number)?;
        tree::copy(&failure.saved, &saved)?;
        let mut input = sweep.input.clone();
        if let Some(copied) = copied_input {
            fs::copy(copied, input.insert(saved.join(INPUT)))?;
        }
        let replay = match command(sweep, input, point) {
            Some(command) => write_script(&saved, command)?,
            None => format!(".replay(\"{point}\".parse()?)"),
        };
        Ok(Failure { saved, replay, ..failure })
    };
    failures.into_iter().map(save).collect()
}

/// Creates an empty directory for the artifacts of a point's cause with this number, replacing any that an earlier
/// sweep saved.
fn free_name(directory: &Path, point: Point, number: usize) -> io::Result<PathBuf> {
    let name = point.to_string().replace(':', "-");
    let saved = directory.join(if number == 1 { name } else { format!("{name}-{number}") });
    if saved.join(TRACE).is_file() && saved.join(DISK).is_dir() {
        tree::remove(&saved)?;
    }
    fs::create_dir(&saved)
        .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", saved.display())))?;
    Ok(saved)
}

/// Writes a script that reruns the failing `command`, and returns the text to show the user. That is the command
/// itself if it is a single line that works from any directory, and otherwise the script's path.
fn write_script(saved: &Path, command: String) -> io::Result<String> {
    let path = saved.join("replay");
    let origin = quote(&std::env::current_dir()?.to_string_lossy());
    fs::write(&path, format!("#!/bin/sh\ncd {origin} && exec {command}\n"))?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
    let needs_script = command.contains('\n') || command.contains("QUOTAFS_ORIGIN");
    Ok(if needs_script { quote(&path.to_string_lossy()) } else { command })
}

/// Builds the command line that replays `point`. Returns `None` if the setup, workload or check is a Rust
/// function.
fn command(sweep: &Sweep, input: Option<PathBuf>, point: Point) -> Option<String> {
    let setup = match &sweep.setup {
        Some(setup) => Some(setup.script()?),
        None => None,
    };
    let input = input.and_then(|input| std::path::absolute(input).ok());
    let options = [
        ("--replay", Some(point.to_string())),
        (
            "--model",
            Some(sweep.model).filter(|model| *model != Default::default()).map(|model| model.to_string()),
        ),
        ("--seed", (sweep.seed != 0).then(|| sweep.seed.to_string())),
        ("--states", (sweep.states != super::DEFAULT_STATES).then(|| sweep.states.to_string())),
        ("--quota", sweep.limits.bytes.map(|bytes| bytes.to_string())),
        ("--timeout", sweep.timeout.map(|timeout| format!("{}ms", timeout.as_millis()))),
        ("--input", input.map(|input| input.to_string_lossy().into_owned())),
        ("--setup", setup),
        ("--check", Some(sweep.check.script()?)),
    ];

    let mut words = vec![quote(&sweep.program), "sweep".to_owned()];
    words.extend(
        options.into_iter().filter_map(|(option, value)| Some(format!("{option} {}", quote(&value?)))),
    );
    words.extend(sweep.interrupts_recovery.then(|| "--interrupt-recovery".to_owned()));
    words.push("--".to_owned());
    words.extend(sweep.workload.words()?.iter().map(|word| quote(&word.to_string_lossy())));
    Some(words.join(" "))
}

fn quote(word: &str) -> String {
    // Quoting fails only for a NUL byte, which no argument can contain.
    shlex::try_quote(word).unwrap_or_default().into_owned()
}
