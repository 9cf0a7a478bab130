//! Turns each suggested way to free disk space into a description and a `plimsoll` command.

use admin::terminal::{bytes, list, quote};
use wire::ids::TopicPartition;

use crate::pressure::advice::{Action, Remedy, Risk};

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
}

impl Invocation {
    /// Returns the arguments that follow `plimsoll`. If `is_agreed` is set, adds `--yes` to a command that would
    /// prompt.
    pub(in crate::cli) fn words(&self, is_agreed: bool) -> impl Iterator<Item = &str> {
        let connection = self.connection.iter().map(String::as_str);
        let yes = (self.asks && is_agreed).then_some("--yes");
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

    fn new(name: &'static str, style: &Style<'_>, arguments: impl IntoIterator<Item = String>) -> Self {
        Self {
            name,
            connection: style.connection.to_vec(),
            arguments: Vec::from_iter(arguments),
            asks: false,
        }
    }

    /// Adds the positional argument, preceded by `--` if it starts with a dash, as a topic name may.
    fn on(mut self, subject: String) -> Self {
        self.arguments.extend(subject.starts_with('-').then(|| "--".to_owned()));
        self.arguments.push(subject);
        self
    }

    fn asking(self) -> Self {
        Self { asks: true, ..self }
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
        Action::Compact { .. } => format!("Compact {topic} now. The last record of each key stays."),
        Action::DeleteRecords(_) if remedy.risk == Risk::ConsumedRecords => {
            format!("Delete records of {topic} that all of its groups have read.")
        }
        Action::DeleteRecords(_) => format!("Empty the partitions of {topic} that are in this directory."),
        Action::ConfirmRemoval { partition } => {
            format!("Release the removed segments of {topic}-{partition}, which can then not be restored.")
        }
        Action::Retain { bytes: kept, is_only_compacted: false } => {
            format!("Limit each partition of {topic} to about {}, on every broker.", bytes(*kept))
        }
        Action::Retain { bytes: kept, is_only_compacted: true } => format!(
            "Let retention limit each partition of {topic} to about {}. Keys without a newer record disappear.",
            bytes(*kept)
        ),
        Action::DeleteTopic => format!("Delete {topic}, on every broker."),
    }
}

pub(super) fn invocation(remedy: &Remedy, style: &Style<'_>) -> Invocation {
    let topic = &remedy.topic;
    let log_dirs = |option: String| Invocation::new("log-dirs", style, [option]);
    let configure = |settings: &[&str]| {
        let settings = settings.iter().map(|setting| (*setting).to_owned());
        Invocation::new("config set", style, [format!("topic/{topic}")].into_iter().chain(settings))
    };
    match &remedy.action {
        Action::Move { partition, target, replicas } => {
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
        Action::ConfirmRemoval { partition } => log_dirs(format!("--confirm-removal={topic}-{partition}")),
        Action::Tier => configure(&["remote.storage.enable=true", "local.retention.bytes=0"]),
        Action::Compact { has_lag: false } => configure(&["min.cleanable.dirty.ratio=0"]),
        Action::Compact { has_lag: true } => {
            configure(&["min.cleanable.dirty.ratio=0", "min.compaction.lag.ms=0"])
        }
        Action::DeleteRecords(offsets) => {
            // Sort the offsets, so that brokers which list their replicas in different orders suggest an identical
            // command, and the duplicates can be merged.
            let mut offsets = offsets.clone();
            offsets.sort_unstable();
            let offsets = list(offsets.iter().map(|(partition, offset)| format!("{partition}={offset}")));
            // If the suggestion promises to delete only consumed records, add `--consumed`. The command may be run
            // much later, and the flag makes it check again that no group, even one without committed offsets, has
            // yet to read them.
            let consumed = (remedy.risk == Risk::ConsumedRecords).then(|| "--consumed".to_owned());
            let options = consumed.into_iter().chain([format!("--offsets={offsets}")]);
            Invocation::new("topic trim", style, options).on(topic.clone()).asking()
        }
        Action::Retain { bytes, is_only_compacted: false } => {
            configure(&[&format!("retention.bytes={bytes}")]).asking()
        }
        // A compacted topic needs the `delete` policy for `retention.bytes` to apply. That policy would also start
        // deleting records by age, so turn that off with `retention.ms=-1`.
        Action::Retain { bytes, is_only_compacted: true } => configure(&[
            "cleanup.policy=compact,delete",
            "retention.ms=-1",
            &format!("retention.bytes={bytes}"),
        ])
        .asking(),
        Action::DeleteTopic => Invocation::new("topic delete", style, []).on(topic.clone()).asking(),
    }
}

pub(super) fn abort(partition: &TopicPartition, start_offset: i64, style: &Style<'_>) -> Invocation {
    let arguments = [format!("--partition={partition}"), format!("--start-offset={start_offset}")];
    Invocation::new("transaction abort", style, arguments).asking()
}
