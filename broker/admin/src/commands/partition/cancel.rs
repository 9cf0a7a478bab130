//! `plimsoll partition cancel`

use std::collections::{BTreeMap, BTreeSet};

use clap::{ArgGroup, Args};
use serde_json::json;
use wire::ids::{BrokerId, TopicPartition};

use crate::client::{Admin, Moves};
use crate::commands::arguments;
use crate::terminal::{Failures, Output, list};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("subject").required(true))]
pub struct Cancel {
    /// The partitions, such as orders-0.
    #[arg(group = "subject", value_name = "TOPIC-PARTITION", value_parser = arguments::partition)]
    partitions: Vec<TopicPartition>,
    /// Cancel every move.
    #[arg(long, group = "subject")]
    all: bool,
    /// Show what would be cancelled, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

impl Cancel {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let moves = admin.moves().await?;
        let copied = moves.copies.iter().map(|copy| &copy.partition);
        let mut chosen: BTreeSet<_> = moves.reassignments.keys().chain(copied).cloned().collect();
        chosen.retain(|name| self.all || self.partitions.contains(name));

        let mut failures = Failures::default();
        let idle: Vec<_> = self.partitions.iter().filter(|name| !chosen.contains(name)).collect();
        failures.extend(idle.iter().map(|name| (name, "no move of it is known")));
        if self.all || !idle.is_empty() {
            failures.extend(moves.gaps.iter().map(|(broker, error)| (format!("broker {broker}"), error)));
        }
        if !moves.down.is_empty() && (self.all || !idle.is_empty()) {
            eprintln!("Broker {} is down, so its moves between directories are unknown.", list(&moves.down));
        }

        let reassigned = moves.reassignments.iter().filter(|(name, _)| chosen.contains(name));
        for (name, result) in admin.check_cancellations(reassigned).await {
            if failures.check(&name, result).is_none() {
                chosen.remove(&name);
            }
        }
        if !self.dry_run {
            cancel(admin, &moves, &mut chosen, &mut failures).await;
        }

        let names: Vec<_> = chosen.iter().map(ToString::to_string).collect();
        let verb = if self.dry_run { "Would cancel" } else { "Cancelled" };
        let mut text: String = names.iter().map(|name| format!("{verb} the move of {name}.\n")).collect();
        if names.is_empty() && failures.is_empty() {
            text += "No partition is moving.";
        }
        output.result(&json!({"dry_run": self.dry_run, "cancelled": names}), text)?;
        failures.finish()
    }
}

/// Cancels the moves, and removes the partitions whose cancellation fails from `chosen`.
async fn cancel(
    admin: &Admin,
    moves: &Moves,
    chosen: &mut BTreeSet<TopicPartition>,
    failures: &mut Failures,
) {
    let mut staying = BTreeMap::<BrokerId, BTreeMap<TopicPartition, String>>::new();
    for copy in moves.copies.iter().filter(|copy| chosen.contains(&copy.partition)) {
        if let Some(source) = &copy.source_directory {
            staying.entry(copy.broker).or_default().insert(copy.partition.clone(), source.clone());
        }
    }

    let mut results = Vec::new();
    for (broker, directories) in staying {
        let moved = admin.move_to_directories(broker, &directories).await;
        results.extend(moved.into_iter().map(|(name, result)| (name, result.map(drop))));
    }
    let reassigned = chosen.iter().filter(|name| moves.reassignments.contains_key(name));
    results.extend(admin.reassign(&reassigned.map(|name| (name.clone(), None)).collect()).await);

    for (name, result) in results {
        if failures.check(&name, result).is_none() {
            chosen.remove(&name);
        }
    }
}
