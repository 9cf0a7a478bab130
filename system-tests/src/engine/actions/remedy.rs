//! Parses the shell commands that `plimsoll log-dirs --advise` suggests.
//!
//! Instead of executing a suggested command, the test runner sends the equivalent admin requests itself, so that the
//! data loss checks know which records may be deleted.

use std::path::PathBuf;
use std::str::FromStr;

use anyhow::{Context as _, bail, ensure};

use crate::plan::action::Settings;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Remedy {
    Reassign(Assignment),
    CancelMove(String),
    Configure { topic: String, settings: Settings },
    DeleteRecords { offsets: Vec<StartOffset>, is_compacted: bool },
    DeleteTopic(String),
    ConfirmRemoval,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Assignment {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) replicas: Vec<i32>,
    /// The ID of the destination broker, and the log directory in which it should place the replica.
    pub(super) directory: (i32, PathBuf),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct StartOffset {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offset: i64,
}

impl Remedy {
    pub(super) fn parse(command: &str) -> anyhow::Result<Self> {
        let words = shlex::split(command).context("its quotes are not balanced")?;
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        let value = |option: &str| {
            let value = words.iter().find_map(|word| word.strip_prefix(option)?.strip_prefix('='));
            value.with_context(|| format!("it lacks {option}"))
        };
        Ok(match words.as_slice() {
            ["plimsoll", "partition", "move", .., name] => {
                let (topic, partition) = split(name.rsplit_once('-'))?;
                let replicas = value("--replicas")?.split(',').map(str::parse).collect::<Result<_, _>>()?;
                let directory = split(value("--directory")?.split_once('='))?;
                Self::Reassign(Assignment { topic, partition, replicas, directory })
            }
            ["plimsoll", "partition", "cancel", .., name] => Self::CancelMove((*name).to_owned()),
            ["plimsoll", "topic", "trim", .., topic] => {
                let start = |entry: &str| {
                    let (partition, offset) = split(entry.split_once('='))?;
                    Ok(StartOffset { topic: (*topic).to_owned(), partition, offset })
                };
                let entries = words
                    .iter()
                    .filter_map(|word| word.strip_prefix("--offsets="))
                    .flat_map(|it| it.split(','));
                let offsets = entries.map(start).collect::<anyhow::Result<Vec<_>>>()?;
                ensure!(!offsets.is_empty(), "it lacks --offsets");
                Self::DeleteRecords { offsets, is_compacted: words.contains(&"--allow-compacted") }
            }
            ["plimsoll", "topic", "delete", .., topic] => Self::DeleteTopic((*topic).to_owned()),
            ["plimsoll", "config", "set", arguments @ ..] => {
                let mut arguments = arguments.iter();
                let topic =
                    arguments.find_map(|word| word.strip_prefix("topic/")).context("it names no topic")?;
                let settings =
                    arguments.map(|word| split(word.split_once('='))).collect::<anyhow::Result<_>>()?;
                Self::Configure { topic: topic.to_owned(), settings }
            }
            ["plimsoll", "log-dirs", ..] => value("--confirm-removal").map(|_| Self::ConfirmRemoval)?,
            _ => bail!("the runner does not know it"),
        })
    }
}

/// Parses the two parts of a command-line argument that has been split at a separator. Fails if `halves` is `None` or
/// either part is invalid.
fn split<A: FromStr, B: FromStr>(halves: Option<(&str, &str)>) -> anyhow::Result<(A, B)> {
    halves.and_then(|(a, b)| a.parse().ok().zip(b.parse().ok())).context("an argument is malformed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_read_as_plimsoll_would() {
        let parse = |arguments: &str| Remedy::parse(&format!("plimsoll {arguments}")).unwrap();
        let settings = [("cleanup.policy", "compact,delete"), ("retention.ms", "-1")];
        let settings = settings.map(|(key, value)| (key.into(), value.into())).into();
        assert_eq!(
            parse("config set --broker h:1 --yes topic/a cleanup.policy=compact,delete retention.ms=-1"),
            Remedy::Configure { topic: "a".into(), settings }
        );

        let start = StartOffset { topic: "-a".into(), partition: 1, offset: 7 };
        assert_eq!(
            parse("topic trim --yes --offsets=1=7 -- -a"),
            Remedy::DeleteRecords { offsets: vec![start], is_compacted: false }
        );

        let moved = Assignment {
            topic: "a-b".into(),
            partition: 3,
            replicas: vec![2, 1],
            directory: (2, "/a b".into()),
        };
        assert_eq!(
            parse("partition move --replicas=2,1 '--directory=2=/a b' a-b-3"),
            Remedy::Reassign(moved)
        );

        assert_eq!(parse("topic delete --yes a.b"), Remedy::DeleteTopic("a.b".into()));
        assert!(Remedy::parse("ls /").unwrap_err().to_string().contains("does not know"));
    }
}
