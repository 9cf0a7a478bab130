//! Turns each suggested way to free disk space into a description and a `plimsoll` command.

use admin::terminal::{list, quote};
use wire::ids::TopicPartition;

use crate::pressure::advice::{Action, Remedy, Risk, Trim};

/// The most partitions in one `--offsets` argument. Linux limits an argument to 128 KiB.
const OFFSETS_MAX: usize = 1000;

/// Options for formatting the suggested commands.
pub(in crate::cli) struct Style<'a> {
    /// The command-line options that connect to the broker being examined.
    pub(in crate::cli) connection: &'a [String],
    /// Whether to add `--yes` to commands that would prompt for confirmation.
    pub(in crate::cli) is_for_script: bool,
}

/// A `plimsoll` command line to suggest to the operator.
#[derive(Clone, Debug)]
pub(in crate::cli) struct Invocation {
    name: &'static str,
    connection: Vec<String>,
    arguments: Vec<String>,
    /// Whether the command may prompt for confirmation before deleting data.
    pub(in crate::cli) asks: bool,
    /// The `--max-records` argument, which goes with `--yes`: nobody then sees whether the loss has grown.
    limit: Option<String>,
}

impl Invocation {
    /// Returns the arguments that follow `plimsoll`. If `is_agreed` is set, adds `--yes` and the limit of its
    /// loss to a command that would prompt.
    pub(in crate::cli) fn words(&self, is_agreed: bool) -> impl Iterator<Item = &str> {
        let connection = self.connection.iter().map(String::as_str);
        let yes = (self.asks && is_agreed).then(|| ["--yes"].into_iter().chain(self.limit.as_deref()));
        let yes = yes.into_iter().flatten();
        self.name.split(' ').chain(connection).chain(yes).chain(self.arguments.iter().map(String::as_str))
    }

    /// Formats the full command line, quoted for a shell.
    pub(in crate::cli) fn line(&self, is_agreed: bool) -> String {
        self.words(is_agreed).fold("plimsoll".to_owned(), |line, word| format!("{line} {}", quote(word)))
    }

    /// Whether two commands have the same effect. `log-dirs` acts only on the broker that it connects to, so its
    /// connection options must match too. The other commands act on the whole cluster.
    pub(in crate::cli) fn is_like(&self, other: &Self) -> bool {
        self.name == other.name
            && self.arguments == other.arguments
            && (self.name != "log-dirs" || self.connection == other.connection)
    }

    /// The command that cancels the move of `partition`, with the connection options of this one.
    pub(in crate::cli) fn cancellation(&self, partition: &TopicPartition) -> Self {
        let style = Style { connection: &self.connection, is_for_script: false };
        Self::new("partition cancel", &style, []).on(partition.to_string())
    }

    fn new(name: &'static str, style: &Style<'_>, arguments: impl IntoIterator<Item = String>) -> Self {
        Self {
            name,
            connection: style.connection.to_vec(),
            arguments: Vec::from_iter(arguments),
            asks: false,
            limit: None,
        }
    }

    /// Adds the positional argument, preceded by `--` if it starts with a dash, as a topic name may.
    fn on(mut self, subject: String) -> Self {
        self.arguments.extend(subject.starts_with('-').then(|| "--".to_owned()));
        self.arguments.push(subject);
        self
    }

    fn asking(self, records_max: Option<u64>) -> Self {
        Self { asks: true, limit: records_max.map(|records| format!("--max-records={records}")), ..self }
    }
}

pub(super) fn description(remedy: &Remedy) -> String {
    let topic = &remedy.topic;
    match &remedy.action {
        Action::Move { partition, target, .. } => {
            format!(
                "Move {topic}-{partition} to {} of broker {}.",
                quote(&target.path.to_string_lossy()),
                target.broker
            )
        }
        Action::CancelMove { partition, .. } => {
            format!("Cancel the move of {topic}-{partition} into this directory. Its present replicas stay.")
        }
        Action::ReleaseHold => {
            "End `plimsoll hold`, which keeps this directory saturated even when it has space.".to_owned()
        }
        Action::DropDamaged { partition, offsets } => {
            let ranges: Vec<_> = offsets.iter().map(|(first, last)| format!("{first} to {last}")).collect();
            format!(
                "Give up the damaged offsets {} of {topic}-{partition}, so that it is compacted.",
                ranges.join(", ")
            )
        }
        Action::DeleteStray(_) => {
            format!("Delete a stray log of {topic}. It may be the only copy of its records.")
        }
        Action::Tier => format!("Move the records of {topic} to remote storage, where they stay readable."),
        Action::Compact(_) => format!("Compact {topic} now. The last record of each key stays."),
        Action::Trim(trim) => describe_trim(remedy.risk, topic, trim),
        Action::ConfirmRemoval { partition, .. } => {
            format!("Release the removed segments of {topic}-{partition}, which can then not be restored.")
        }
        Action::DeleteTopic(_) => format!("Delete {topic}, on every broker."),
    }
}

fn describe_trim(risk: Risk, topic: &str, trim: &Trim) -> String {
    let mut text = match risk {
        Risk::ConsumedRecords => format!("Delete records of {topic} that all of its groups have read."),
        _ if trim.is_emptying => format!("Delete what this directory has of {topic}, on every replica."),
        _ => format!("Delete the oldest records of {topic}, on every replica."),
    };
    if trim.leaves_no_record && !trim.is_emptying && risk != Risk::ConsumedRecords {
        text += " That leaves a partition empty.";
    }
    if trim.is_only_compacted {
        text += " Keys without a newer record disappear.";
    }
    if trim.deletes_remote {
        text += " All earlier records in remote storage go too.";
    }
    text
}

/// The topic configs that an action sets.
pub(super) const fn settings(action: &Action) -> &'static [(&'static str, &'static str)] {
    match action {
        Action::Tier => &[("remote.storage.enable", "true"), ("local.retention.bytes", "0")],
        Action::Compact(_) => &[("min.cleanable.dirty.ratio", "0")],
        _ => &[],
    }
}

pub(super) fn invocation(remedy: &Remedy, records_max: Option<u64>, style: &Style<'_>) -> Invocation {
    let topic = &remedy.topic;
    let log_dirs = |option: String| Invocation::new("log-dirs", style, [option]);
    match &remedy.action {
        Action::Move { partition, target, replicas, .. } => {
            let directory = format!("--directory={}={}", target.broker, target.path.display());
            Invocation::new("partition move", style, [format!("--replicas={}", list(replicas)), directory])
                .on(format!("{topic}-{partition}"))
        }
        Action::CancelMove { partition } => {
            Invocation::new("partition cancel", style, []).on(format!("{topic}-{partition}"))
        }
        Action::ReleaseHold => Invocation::new("hold", style, ["--release".to_owned()]),
        Action::DropDamaged { partition, .. } => log_dirs(format!("--drop-damaged={topic}-{partition}")),
        Action::DeleteStray(path) => log_dirs(format!("--delete-stray={}", path.display())),
        Action::ConfirmRemoval { partition, .. } => {
            log_dirs(format!("--confirm-removal={topic}-{partition}"))
        }
        Action::Tier | Action::Compact(_) => {
            let settings = settings(&remedy.action).iter().map(|(key, value)| format!("{key}={value}"));
            Invocation::new("config set", style, [format!("topic/{topic}")].into_iter().chain(settings))
        }
        Action::Trim(trim) => {
            let mut options = Vec::new();
            // The command may be run much later. This flag makes it check again that no group, even one without
            // committed offsets, has yet to read the records.
            if remedy.risk == Risk::ConsumedRecords {
                options.push("--consumed".to_owned());
            }
            if trim.is_only_compacted {
                options.push("--allow-compacted".to_owned());
            }
            let offsets = Vec::from_iter(
                trim.offsets.iter().map(|(partition, offset)| format!("{partition}={offset}")),
            );
            options.extend(offsets.chunks(OFFSETS_MAX).map(|offsets| format!("--offsets={}", list(offsets))));
            Invocation::new("topic trim", style, options).on(topic.clone()).asking(records_max)
        }
        Action::DeleteTopic(_) => {
            Invocation::new("topic delete", style, []).on(topic.clone()).asking(records_max)
        }
    }
}

pub(super) fn abort(partition: &TopicPartition, start_offset: i64, style: &Style<'_>) -> Invocation {
    let arguments = [format!("--partition={partition}"), format!("--start-offset={start_offset}")];
    Invocation::new("transaction abort", style, arguments).asking(None)
}
