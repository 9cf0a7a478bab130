//! Reads fault rules from TOML files.
//!
//! ```toml
//! [[fault]]
//! name = "slow"
//! operations = ["fsync"]
//! effect = { delay_ms = 50 }
//! ```

use std::io;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use toml::Spanned;

use super::{Rule, RuleError};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    fault: Vec<Spanned<Rule>>,
}

/// An error in loading a file of fault rules.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The file cannot be read.
    #[error("cannot read {path}: {source}", path = path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The file cannot be parsed.
    #[error("{path}: {}", super::explain(&reason.to_string()), path = path.display())]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The parser's error, which gives the line, the rejected value and the allowed values.
        reason: toml::de::Error,
    },
    /// A rule in the file is invalid.
    #[error("{path}, line {line}: {reason}", path = path.display())]
    Rule {
        /// The file.
        path: PathBuf,
        /// Where the rule begins.
        line: usize,
        /// The problem.
        reason: RuleError,
    },
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, which PowerShell writes.
fn decode(bytes: Vec<u8>) -> io::Result<String> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<_> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16(&units).ok()
    };
    let text = match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => String::from_utf8(bytes).ok(),
    };
    text.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8 text"))
}

/// Read and check a file of rules.
pub fn read(path: &Path) -> Result<Vec<Rule>, FileError> {
    let text = std::fs::read(path)
        .and_then(decode)
        .map_err(|source| FileError::Read { path: path.to_owned(), source })?;
    let file: File =
        toml::from_str(&text).map_err(|reason| FileError::Syntax { path: path.to_owned(), reason })?;
    let mut rules: Vec<Rule> = Vec::new();
    for rule in file.fault {
        let is_twice = rules.iter().any(|other| other.name == rule.get_ref().name);
        let twice = || Err(RuleError::Twice(rule.get_ref().name.clone()));
        if let Err(reason) = if is_twice { twice() } else { rule.get_ref().check_to_load() } {
            let before = text.get(..rule.span().start).unwrap_or_default();
            return Err(FileError::Rule { path: path.to_owned(), line: before.lines().count() + 1, reason });
        }
        rules.push(rule.into_inner());
    }
    Ok(rules)
}
