//! Lays out a cluster's state for a terminal of 80 columns and 24 lines.

use super::report::{Broker, Directory, Partition, Quorum, Report};
use crate::cli::forecast::time;
use crate::cli::log_dirs::bytes;

const COLUMNS: usize = 80;
/// The height of the output, which leaves one of the terminal's 24 lines for the prompt.
const LINES: usize = 23;

/// A table whose rows are ordered from the worst to the best.
struct Table {
    header: String,
    rows: Vec<String>,
}

/// Renders the report. Unless `is_complete` is set, tables and lines are truncated to fit the screen.
pub(super) fn render(report: &Report, is_complete: bool) -> String {
    let mut lines = summary(report);
    let reported = report.reported_problems().into_iter().cloned().collect();
    let tables = [
        Table { header: "reported by the nodes".to_owned(), rows: reported },
        brokers(&report.brokers),
        directories(&report.brokers),
        partitions(&report.partitions.at_risk),
    ];
    let tables = Vec::from_iter(tables.into_iter().filter(|table| !table.rows.is_empty()));
    // Compute the lines left for rows, allowing two lines per table for its header and a blank line.
    let room = if is_complete { usize::MAX } else { LINES.saturating_sub(lines.len() + 2 * tables.len()) };
    let limit = rows_per_table(&tables, room);
    for Table { header, mut rows } in tables {
        if rows.len() > limit {
            let omitted = rows.drain(limit.saturating_sub(1)..).count();
            rows.push(format!("... {omitted} more; --all lists them"));
        }
        lines.extend([String::new(), header].into_iter().chain(rows));
    }
    let columns = if is_complete { usize::MAX } else { COLUMNS };
    lines.iter().map(|line| fitted(line.trim_end(), columns) + "\n").collect()
}

/// The largest per-table row limit under which all tables together have at most `room` rows.
fn rows_per_table(tables: &[Table], room: usize) -> usize {
    let longest = tables.iter().map(|table| table.rows.len()).max().unwrap_or_default();
    let fits = |limit: &usize| tables.iter().map(|table| table.rows.len().min(*limit)).sum::<usize>() <= room;
    (1..=longest.min(room)).rev().find(fits).unwrap_or(1)
}

/// Replaces control characters with `?`, and shortens the line to fit `columns`. It cuts from the middle, because
/// paths and partition names often differ only at the end.
fn fitted(line: &str, columns: usize) -> String {
    const END: usize = 14;
    let letters = Vec::from_iter(line.chars().map(|letter| if letter.is_control() { '?' } else { letter }));
    if letters.len() <= columns {
        return String::from_iter(letters);
    }
    let start = letters.iter().take(columns - END - 3);
    let end = letters.iter().skip(letters.len() - END);
    start.chain(&['.'; 3]).chain(end).collect()
}

fn summary(report: &Report) -> Vec<String> {
    let verdict = match report.problems.len() {
        0 => "healthy".to_owned(),
        count => counted(count, "problem"),
    };
    let partitions = &report.partitions;
    let risks = Vec::from_iter(partitions.counts().map(|(count, risk)| format!("{count} {risk}")));
    let risks = if risks.is_empty() { "none at risk".to_owned() } else { risks.join(", ") };
    let hidden = if partitions.hidden.is_empty() { "" } else { "; ACLs may hide others" };
    let pauses = match &report.pauses {
        None => "unknown".to_owned(),
        Some(pauses) if pauses.is_empty() => "nothing".to_owned(),
        Some(pauses) => pauses.join(", ").replace('@', " until "),
    };
    let mut lines = vec![
        format!("cluster     {} at {}: {verdict}", report.cluster_id, report.time),
        format!("quorum      {}", quorum(&report.quorum)),
        format!(
            "partitions  {} in {}; {risks}{hidden}",
            partitions.total,
            counted(partitions.topics, "topic")
        ),
        format!("paused      {pauses}"),
    ];
    lines.extend(remote_storage(&report.brokers).map(|text| format!("remote      {text}")));
    lines
}

/// Summarizes tiered storage in one line: the first problem that a broker reports, or else the stored and pending
/// bytes.
fn remote_storage(brokers: &[Broker]) -> Option<String> {
    let reports = || brokers.iter().filter_map(|broker| Some((broker.id, broker.remote_storage.as_ref()?)));
    let (stored, lag) =
        reports().fold((0, 0), |sums, (_, it)| (sums.0 + it.size_bytes, sums.1 + it.lag_bytes));
    let usual = format!("{} stored, {} to copy, in {}", bytes(stored), bytes(lag), reports().next()?.1.url);
    Some(reports().find_map(|(id, it)| Some(format!("broker {id}: {}", it.problem()?))).unwrap_or(usual))
}

fn quorum(quorum: &Quorum) -> String {
    let (Some(leader), Some(epoch)) = (quorum.leader, quorum.epoch) else {
        return quorum.error.clone().unwrap_or_default();
    };
    let voters = quorum.voters.iter().map(|voter| match (voter.responds, voter.lag) {
        (false, _) => format!("{} (no response)", voter.id),
        (true, 0) => voter.id.to_string(),
        (true, lag) => format!("{} ({lag} behind)", voter.id),
    });
    format!("leader {leader} in epoch {epoch}; voters {}", Vec::from_iter(voters).join(", "))
}

fn brokers(brokers: &[Broker]) -> Table {
    let line = |[id, state, leaders, replicas, address]: [&str; 5]| {
        format!("{id:>6}  {state:<13} {leaders:>7} {replicas:>8}  {address}")
    };
    let mut brokers = Vec::from_iter(brokers);
    brokers.sort_by_key(|broker| broker.problem().is_none());
    let rows = brokers.into_iter().map(|broker| {
        let rack = broker.rack.as_ref().map(|rack| format!(" in rack {rack}"));
        let error = broker.error.as_ref().filter(|_| !broker.fenced).map(|error| format!(": {error}"));
        let address = format!("{}{}", broker.address, error.or(rack).unwrap_or_default());
        let id = broker.id.to_string();
        let leaders = broker.leaders.to_string();
        let replicas = broker.replicas.to_string();
        line([&id, broker.problem().unwrap_or("serving"), &leaders, &replicas, &address])
    });
    Table { header: line(["broker", "state", "leaders", "replicas", "address"]), rows: rows.collect() }
}

fn directories(brokers: &[Broker]) -> Table {
    let line = |[id, state, used, free, left, path]: [&str; 6]| {
        format!("{id:>6}  {state:<12} {used:>4} {free:>10} {left:>12}  {path}")
    };
    let mut all: Vec<(i32, &Directory)> = brokers
        .iter()
        .flat_map(|broker| broker.directories.iter().map(|directory| (broker.id, directory)))
        .collect();
    all.sort_by_key(|(_, directory)| (directory.state == "online", directory.problem().is_none()));
    let rows = all.into_iter().map(|(id, directory)| {
        let Directory { total_bytes, usable_bytes, .. } = *directory;
        let percent = total_bytes.saturating_sub(usable_bytes).saturating_mul(100).checked_div(total_bytes);
        let used = percent.map_or_else(|| "-".to_owned(), |percent| format!("{percent}%"));
        let left = directory.seconds_to_full.filter(|_| directory.state == "online");
        let left = left.map_or_else(|| "-".to_owned(), time);
        let path =
            format!("{}{}", directory.path.display(), if directory.cordoned { " (cordoned)" } else { "" });
        let short = directory.inodes.filter(|inodes| inodes.is_short);
        let free = short.map_or_else(|| bytes(usable_bytes), |inodes| format!("{} inodes", inodes.free));
        line([&id.to_string(), directory.problem().unwrap_or("online"), &used, &free, &left, &path])
    });
    Table {
        header: line(["broker", "disk", "used", "free", "time to full", "directory"]),
        rows: rows.collect(),
    }
}

fn partitions(at_risk: &[Partition]) -> Table {
    let line = |[leader, risk, isr, replicas, name]: [&str; 5]| {
        format!("{leader:>6}  {risk:<16} {isr:<9} {replicas:<9}  {name}")
    };
    let ids = |ids: &[i32]| match ids {
        [] => "-".to_owned(),
        ids => Vec::from_iter(ids.iter().map(i32::to_string)).join(","),
    };
    let rows = at_risk.iter().map(|it| {
        let name = format!("{}-{}", it.topic, it.partition);
        line([&ids(it.leader.as_slice()), &it.risk.to_string(), &ids(&it.isr), &ids(&it.replicas), &name])
    });
    Table { header: line(["leader", "risk", "in sync", "replicas", "partition"]), rows: rows.collect() }
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::super::report::{Partitions, Risk};
    use super::*;

    #[test]
    fn a_large_cluster_fits_on_one_screen_with_its_problems_first() {
        let broker = |id| {
            let state = if id == 40 { "saturated" } else { "online" }.to_owned();
            let path = format!("/{}/\x1b[2J/disk{id}", "long".repeat(30)).into();
            let directories = vec![Directory { path, state, ..Directory::default() }];
            Broker { id, reachable: true, fenced: id == 50, directories, ..Broker::default() }
        };
        let partition = |partition| Partition {
            topic: "t".repeat(249),
            partition,
            risk: Risk::Offline,
            leader: None,
            replicas: vec![50],
            isr: Vec::new(),
            min_isr: Some(1),
        };
        let partitions = Partitions {
            topics: 1,
            total: 500,
            at_risk: (0..500).map(partition).collect(),
            hidden: Vec::new(),
        };
        let report =
            Report { brokers: (1..=50).map(broker).collect(), partitions, ..Report::default() }.assessed();
        let screen = render(&report, false);
        assert!(
            screen.lines().count() <= LINES && screen.lines().all(|line| line.len() <= COLUMNS),
            "{screen}"
        );
        for expected in [
            "3 problems",
            "500 offline",
            "50  fenced",
            "40  saturated",
            "?[2J/disk40\n",
            "tt-0\n",
            "497 more",
        ] {
            assert!(screen.contains(expected), "{expected} in\n{screen}");
        }
        assert_eq!(render(&report, true).lines().count(), 4 + 3 * 2 + 50 + 50 + 500);
    }
}
