//! Prints responses as tables or as JSON.

use std::fmt::Write as _;
use std::io::Write as _;

use serde::Serialize;

use super::Failure;
use crate::Size;
use crate::durability::Loss;
use crate::fault::{Event, RuleStatus};
use crate::quota::{AtTheEdge, Limits, WhenFull};
use crate::volume::{Directory, Status, Verification};

/// Print a response.
pub(super) fn print<T: Serialize + ?Sized>(
    json: bool,
    value: &T,
    table: fn(&T) -> String,
) -> Result<(), Failure> {
    let text =
        if json { serde_json::to_string(value).map_err(anyhow::Error::from)? + "\n" } else { table(value) };
    let mut output = std::io::stdout().lock();
    match output.write_all(text.as_bytes()).and_then(|()| output.flush()) {
        // Exit with the status of a process killed by SIGPIPE. This also stops `events --follow`.
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Err(Failure::Exit(141)),
        written => Ok(written?),
    }
}

/// Formats rows as aligned columns. The first column is left-aligned, the others right-aligned.
fn table<const N: usize>(rows: &[[String; N]]) -> String {
    let width =
        |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max();
    let widths: [usize; N] = std::array::from_fn(|column| width(column).unwrap_or(0));
    rows.iter().fold(String::new(), |mut text, row| {
        for (column, (cell, width)) in row.iter().zip(widths).enumerate() {
            // Writing to a string cannot fail.
            let _ =
                if column == 0 { write!(text, "{cell:<width$}") } else { write!(text, "  {cell:>width$}") };
        }
        text.truncate(text.trim_end().len());
        text + "\n"
    })
}

fn or_none<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

pub(super) fn status(status: &Status) -> String {
    let titles = ["directory", "quota", "used", "free", "available", "inodes", "used", "free", "refusals"];
    let mut rows = vec![titles.map(str::to_owned)];
    rows.extend([&status.mount].into_iter().chain(&status.directories).map(|directory: &Directory| {
        [
            format!("/{}", directory.path.display()),
            or_none(directory.limits.bytes.map(Size)),
            Size(directory.used_bytes).to_string(),
            Size(directory.free_bytes).to_string(),
            Size(directory.available_bytes).to_string(),
            or_none(directory.limits.inodes),
            directory.used_inodes.to_string(),
            directory.free_inodes.to_string(),
            directory.refusals.to_string(),
        ]
    }));

    format!(
        "{}{} in {} deleted files that are open, {} open handles, {} operations, {:.0} a second\n",
        table(&rows),
        Size(status.unlinked_bytes),
        status.unlinked_files,
        status.open_handles,
        status.operations,
        status.operations_per_second,
    )
}

pub(super) fn verification(report: &Verification) -> String {
    let all = format!("{} inodes with {}", report.inodes, Size(report.bytes));
    if report.drifts.is_empty() {
        return format!("{all}: all accounts are exact\n");
    }
    let mut rows = vec![["path", "charged", "allocated"].map(str::to_owned)];
    rows.extend(report.drifts.iter().map(|drift| {
        [
            format!("/{}", drift.path.display()),
            drift.charged_bytes.to_string(),
            drift.allocated_bytes.to_string(),
        ]
    }));
    format!("{all}: {} accounts are wrong\n{}", report.drifts.len(), table(&rows))
}

pub(super) fn loss(loss: &Loss) -> String {
    let bytes =
        loss.files.iter().map(|(path, bytes)| [format!("/{}", path.display()), format!("{bytes} bytes")]);
    let names = loss.names.iter().map(|path| [format!("/{}", path.display()), "its name".to_owned()]);
    let attributes = loss.attributes.iter();
    let attributes =
        attributes.map(|path| [format!("/{}", path.display()), "its owner or permissions".to_owned()]);
    let rows: Vec<_> = bytes.chain(names).chain(attributes).collect();
    if rows.is_empty() { "nothing is lost\n".to_owned() } else { table(&rows) }
}

pub(super) fn limits(limits: &Option<Limits>) -> String {
    let Some(limits) = limits else { return "no limits of its own\n".to_owned() };
    let rows = [
        ["quota", &or_none(limits.bytes.map(Size))],
        ["inodes", &or_none(limits.inodes)],
        ["reserved for root", &Size(limits.reserved_bytes).to_string()],
        ["when full", if limits.when_full == WhenFull::Enospc { "enospc" } else { "edquot" }],
        ["partial writes", if limits.at_the_edge == AtTheEdge::Short { "short" } else { "whole" }],
    ];
    table(&rows.map(|row| row.map(str::to_owned)))
}

pub(super) fn faults(faults: &[RuleStatus]) -> String {
    if faults.is_empty() {
        return "no faults\n".to_owned();
    }
    let mut rows = vec![["name", "hits", "path", "operations", "effect"].map(str::to_owned)];
    rows.extend(faults.iter().map(|RuleStatus { rule, hits }| {
        let operations: Vec<_> = rule.operations.iter().map(name).collect();
        let operations = if operations.is_empty() { "all".to_owned() } else { operations.join(",") };
        [rule.name.clone(), hits.to_string(), rule.path.clone(), operations, name(&rule.effect)]
    }));
    let unfired: Vec<_> =
        faults.iter().filter(|status| status.hits == 0).map(|status| &*status.rule.name).collect();
    let unfired =
        if unfired.is_empty() { String::new() } else { format!("never fired: {}\n", unfired.join(", ")) };
    table(&rows) + &unfired
}

pub(super) fn event(event: &Event) -> String {
    let Event { number, rule, path, offset, length, .. } = event;
    let operation = name(&event.operation);
    let effect = name(&event.effect);
    let path = path.display();
    let range = if *length > 0 { format!(" {offset}+{length}") } else { String::new() };
    format!("{number} {rule}: {operation} /{path}{range} → {effect}\n")
}

/// A value's JSON form without quotes and braces.
fn name<T: Serialize>(value: &T) -> String {
    serde_json::to_string(value).unwrap_or_default().replace(['"', '{', '}'], "").replace(':', " ")
}
