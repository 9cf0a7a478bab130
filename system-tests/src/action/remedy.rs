//! Reads the shell command of an option of `plimsoll log-dirs --advise`.
//!
//! The runner sends the requests that Kafka's tools would send, so that it needs no Java.

use std::path::PathBuf;

use anyhow::{Context as _, bail};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::Settings;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Remedy {
    Reassign(Vec<Assignment>),
    Configure { topic: String, settings: Settings },
    DeleteRecords(Vec<StartOffset>),
    DeleteTopic(String),
    ConfirmRemoval,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Assignment {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) replicas: Vec<i32>,
    /// A path or `any` for each replica.
    pub(super) log_dirs: Vec<PathBuf>,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
pub(super) struct StartOffset {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offset: i64,
}

impl Remedy {
    pub(super) fn parse(command: &str) -> anyhow::Result<Self> {
        let words = shlex::split(command).context("its quotes are not balanced")?;
        let value = |option: &str| {
            let joined = words.iter().find_map(|word| word.strip_prefix(option)?.strip_prefix('='));
            let separate = || words.iter().skip_while(|word| *word != option).nth(1).map(String::as_str);
            joined.or_else(separate).with_context(|| format!("it lacks {option}"))
        };
        Ok(match words.first().map_or("", String::as_str) {
            "kafka-reassign-partitions" => Self::Reassign(partitions(&words)?),
            "kafka-delete-records" => Self::DeleteRecords(partitions(&words)?),
            "kafka-configs" => Self::Configure {
                topic: value("--entity-name")?.into(),
                settings: settings(value("--add-config")?)?,
            },
            // The tool takes a regular expression.
            "kafka-topics" => Self::DeleteTopic(value("--topic")?.replace("[.]", ".")),
            "plimsoll" => value("--confirm-removal").map(|_| Self::ConfirmRemoval)?,
            program => bail!("the runner does not know {program:?}"),
        })
    }
}

/// The entries of the JSON file that a command supplies as `<(printf %s JSON)`.
fn partitions<T: DeserializeOwned>(words: &[String]) -> anyhow::Result<Vec<T>> {
    #[derive(Deserialize)]
    struct File<T> {
        partitions: Vec<T>,
    }
    let text = words.last().and_then(|word| word.strip_suffix(')')).context("it supplies no file")?;
    Ok(serde_json::from_str::<File<T>>(text).context("its file is invalid")?.partitions)
}

/// Reads `a=1,b=[2,3]`.
fn settings(mut text: &str) -> anyhow::Result<Settings> {
    let mut settings = Settings::new();
    while !text.is_empty() {
        let (key, rest) = text.split_once('=').context("a property has no value")?;
        let (value, rest) = match rest.strip_prefix('[') {
            Some(list) => list.split_once(']').context("a list is not closed")?,
            None => rest.split_once(',').unwrap_or((rest, "")),
        };
        settings.insert(key.into(), value.into());
        text = rest.trim_start_matches(',');
    }
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_read_as_the_tools_would() {
        let configure =
            "kafka-configs --entity-name=a --add-config 'cleanup.policy=[compact,delete],retention.ms=-1'";
        let settings = [("cleanup.policy", "compact,delete"), ("retention.ms", "-1")];
        let settings = settings.map(|(key, value)| (key.into(), value.into())).into();
        assert_eq!(Remedy::parse(configure).unwrap(), Remedy::Configure { topic: "a".into(), settings });

        let delete = r#"kafka-delete-records --offset-json-file <(printf %s '{"partitions":[{"topic":"a","partition":1,"offset":7}]}')"#;
        let start = StartOffset { topic: "a".into(), partition: 1, offset: 7 };
        assert_eq!(Remedy::parse(delete).unwrap(), Remedy::DeleteRecords(vec![start]));

        assert_eq!(Remedy::parse("kafka-topics --topic='a[.]b'").unwrap(), Remedy::DeleteTopic("a.b".into()));
        assert!(Remedy::parse("rm -rf /").unwrap_err().to_string().contains("does not know \"rm\""));
    }
}
