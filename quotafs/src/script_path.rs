//! Makes a command's program path absolute, so that a path relative to the user's current directory still works when
//! the command runs inside the mount.
//!
//! Only the program path and an interpreter's script argument are rewritten. Other arguments are left alone, because
//! they may name data files that should resolve inside the mount.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

const INTERPRETERS: [&str; 9] = ["sh", "bash", "dash", "zsh", "python", "perl", "ruby", "node", "php"];

fn existing(word: &Path) -> Option<PathBuf> {
    (word.is_relative() && word.is_file()).then(|| std::path::absolute(word).ok())?
}

/// Returns the index and absolute path of each leading argument that names a program or script.
fn anchors(words: &[&Path]) -> Vec<(usize, PathBuf)> {
    let Some(program) = words.first() else { return Vec::new() };
    let has_slash = program.as_os_str().as_encoded_bytes().contains(&b'/');
    let mut anchors: Vec<_> =
        existing(program).filter(|_| has_slash).map(|path| (0, path)).into_iter().collect();
    let name = program.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    if INTERPRETERS.contains(&name.trim_end_matches(|last: char| last.is_ascii_digit() || last == '.')) {
        let is_flag = |word: &Path| {
            word.to_str().is_some_and(|word| word.starts_with('-') && !word.ends_with(['c', 'm']))
        };
        let script = words.iter().enumerate().skip(1).find(|(_, word)| !is_flag(word));
        anchors.extend(script.and_then(|(index, word)| Some((index, existing(word)?))));
    }
    anchors
}

/// Makes the program and script paths of an argument list absolute.
pub(crate) fn in_arguments(mut arguments: Vec<OsString>) -> Vec<OsString> {
    for (index, path) in anchors(&arguments.iter().map(Path::new).collect::<Vec<_>>()) {
        if let Some(argument) = arguments.get_mut(index) {
            *argument = path.into();
        }
    }
    arguments
}

/// Makes the program and script paths of a shell script's first command absolute.
pub(crate) fn in_shell(script: &str) -> String {
    let script = script.trim_start();
    let (command, rest) =
        script.split_at(script.find([';', '&', '|', '<', '>', '\n']).unwrap_or(script.len()));
    let mut words: Vec<_> = command.split(' ').map(str::to_owned).collect();
    for (index, path) in anchors(&words.iter().map(Path::new).collect::<Vec<_>>()) {
        if let (Some(word), Ok(quoted)) = (words.get_mut(index), shlex::try_quote(&path.to_string_lossy())) {
            *word = quoted.into_owned();
        }
    }
    words.join(" ") + rest
}
