//! `plimsoll group list`

use std::collections::BTreeSet;

use serde::Serialize;

use crate::client::{Admin, Group, Isolation, Lookup};
use crate::loss::existing;
use crate::terminal::{Failures, Output, Table, list, or_dash};

#[derive(Serialize)]
struct Row<'a> {
    #[serde(flatten)]
    group: &'a Group,
    /// The total lag over the partitions with a committed offset; `None` if any partition's lag is unknown.
    lag: Option<i64>,
    topics: BTreeSet<&'a str>,
}

pub(super) async fn run(admin: &Admin, output: Output) -> anyhow::Result<()> {
    let listing = admin.all_groups().await?;
    let mut failures = Failures::default();
    failures.extend(listing.gaps);
    let offsets = failures.keep("group", existing(admin.group_offsets(&listing.found).await));
    let partitions = offsets.values().flat_map(|offsets| offsets.keys().cloned());
    let ends =
        failures.keep("", admin.list_offsets(partitions, Lookup::End(Isolation::ReadUncommitted)).await);

    let rows = listing.found.iter().map(|group| {
        let offsets = offsets.get(&group.name);
        let lag = offsets.and_then(|offsets| {
            let begun = offsets.iter().filter(|(_, committed)| committed.offset.is_some());
            begun.map(|(name, committed)| committed.lag(ends.get(name).copied())).sum()
        });
        let topics = offsets.into_iter().flatten().map(|(name, _)| name.topic.as_str()).collect();
        Row { group, lag, topics }
    });
    let rows = Vec::from_iter(rows);

    let cells = rows.iter().map(|Row { group, lag, topics }| {
        [group.name.clone(), group.kind.name().to_owned(), group.state.clone(), or_dash(*lag), list(topics)]
    });
    output.result(&rows, Table::new(["GROUP", "TYPE", "STATE", "LAG", "TOPICS"], cells))?;
    failures.finish()
}
