//! `plimsoll partition moves`

use serde::Serialize;

use crate::client::{Admin, Moves, NewReplica};
use crate::commands::ids;
use crate::terminal::{Failures, Output, Table, bytes, list, or_dash};

/// One row of the output. It describes either a replica that is being copied or a reassignment that adds no replicas.
#[derive(Default, Serialize)]
struct Row {
    topic: String,
    partition: i32,
    /// The replicas after a reassignment. It is empty for a move within a broker.
    target_replicas: Vec<i32>,
    removing_replicas: Vec<i32>,
    broker: Option<i32>,
    directory: Option<String>,
    source_directory: Option<String>,
    copied_bytes: Option<u64>,
    total_bytes: Option<u64>,
}

pub(super) async fn run(admin: &Admin, output: Output) -> anyhow::Result<()> {
    let moves = admin.moves().await?;
    let rows = rows(&moves);
    let cells = rows.iter().map(|row| {
        let total = row.total_bytes.map_or_else(|| "an unknown size".to_owned(), bytes);
        [
            format!("{}-{}", row.topic, row.partition),
            list(&row.target_replicas),
            row.source_directory.clone().unwrap_or_else(|| list(&row.removing_replicas)),
            or_dash(row.broker),
            or_dash(row.directory.as_ref()),
            or_dash(row.copied_bytes.map(|copied| format!("{} of {total}", bytes(copied)))),
        ]
    });
    output.result(
        &rows,
        Table::new(["PARTITION", "NEW REPLICAS", "LEAVES", "TO BROKER", "DIRECTORY", "COPIED"], cells),
    )?;

    for obstacle in admin.move_obstacles(&moves, |_| true).await {
        eprintln!("A move is held up: {obstacle}.");
    }
    if !moves.down.is_empty() {
        eprintln!("Broker {} is down, so its moves between directories are unknown.", list(&moves.down));
    }
    let mut failures = Failures::default();
    failures.extend(moves.gaps.iter().map(|(broker, error)| (format!("broker {broker}"), error)));
    failures.finish()
}

fn rows(moves: &Moves) -> Vec<Row> {
    let row = |name: &wire::ids::TopicPartition| {
        let reassignment = moves.reassignments.get(name).cloned().unwrap_or_default();
        Row {
            topic: name.topic.to_string(),
            partition: name.partition,
            target_replicas: ids(&reassignment.target()),
            removing_replicas: ids(&reassignment.removing),
            ..Row::default()
        }
    };
    let copying = |copy: &NewReplica| Row {
        broker: Some(copy.broker.0),
        directory: copy.directory.clone(),
        source_directory: copy.source_directory.clone(),
        copied_bytes: Some(copy.copied_bytes),
        total_bytes: copy.is_total_known.then_some(copy.total_bytes),
        ..row(&copy.partition)
    };
    let shrinking =
        moves.reassignments.iter().filter(|(_, it)| it.adding.is_empty()).map(|(name, _)| row(name));
    moves.copies.iter().map(copying).chain(shrinking).collect()
}
