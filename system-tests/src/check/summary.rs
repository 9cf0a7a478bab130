//! Summarizes the violations found by the checks in a few lines of text.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Anomaly, Finding};

const KINDS_NAMED: usize = 3;
const PARTITIONS_NAMED: usize = 3;

/// Formats the count and the first example of each kind of finding. `step_at` returns the name of the scenario
/// step that was running at a given time.
pub(crate) fn summary(
    topic: &str,
    findings: &[Finding],
    step_at: impl Fn(Duration) -> Option<String>,
) -> String {
    let mut kinds: Vec<(&Finding, usize)> = Vec::new();
    for finding in findings {
        match kinds.iter_mut().find(|(first, _)| first.kind() == finding.kind()) {
            Some((_, count)) => *count += 1,
            None => kinds.push((finding, 1)),
        }
    }

    let mut lines = Vec::new();
    for (rank, (first, count)) in kinds.iter().enumerate().take(KINDS_NAMED) {
        lines.push(format!("{} in {topic}: {count}", first.kind()));
        if matches!(first, Finding::Anomaly(Anomaly::Lost { .. })) {
            lines.extend(lost_offsets(findings));
        }
        lines.push(format!("  {first}"));
        if rank == 0
            && let Finding::Anomaly(anomaly) = first
        {
            lines.extend(
                anomaly.at().and_then(&step_at).map(|step| format!("  that was at the step `{step}`")),
            );
        }
    }
    let others: Vec<_> = kinds.iter().skip(KINDS_NAMED).map(|(first, _)| first.kind()).collect();
    if !others.is_empty() {
        lines.push(format!("also {}", others.join(", ")));
    }
    lines.join("\n")
}

/// The lowest and highest lost offset of each partition, to show whether the start or the end of the log was lost.
fn lost_offsets(findings: &[Finding]) -> Option<String> {
    let mut ranges: BTreeMap<i32, (i64, i64)> = BTreeMap::new();
    for finding in findings {
        if let Finding::Anomaly(Anomaly::Lost { partition, offset: Some(offset), .. }) = *finding {
            let (first, last) = ranges.entry(partition).or_insert((offset, offset));
            *first = offset.min(*first);
            *last = offset.max(*last);
        }
    }
    let named = ranges.iter().take(PARTITIONS_NAMED);
    let mut parts: Vec<_> = named
        .map(|(partition, (first, last))| format!("{partition}:{first} to {partition}:{last}"))
        .collect();
    if ranges.len() > PARTITIONS_NAMED {
        parts.push(format!("and in {} more partitions", ranges.len() - PARTITIONS_NAMED));
    }
    (!parts.is_empty()).then(|| format!("  from {}", parts.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::workload::RecordId;

    #[test]
    fn thousands_of_findings_take_a_few_short_lines() {
        let lost = (0..5_000).map(|index: u16| Anomaly::Lost {
            record: RecordId { producer: 0, sequence: index.into() },
            partition: (index % 5).into(),
            offset: Some((index / 5).into()),
            acknowledged_at: Duration::from_secs(2),
        });
        let damaged = Anomaly::Damaged { partition: 1, offset: 7, read_at: Duration::from_secs(3) };
        let findings: Vec<_> = lost.chain([damaged]).map(Finding::from).collect();
        assert_eq!(
            summary("orders", &findings, |_| Some("kill node 1".into())),
            "lost records in orders: 5000
  from 0:0 to 0:999, 1:0 to 1:999, 2:0 to 2:999, and in 2 more partitions
  p0#0 was acknowledged in partition 0 at offset 0 (2.000 s) and is lost
  that was at the step `kill node 1`
damaged records in orders: 1
  the record at 1:7 is damaged (3.000 s)"
        );
    }
}
