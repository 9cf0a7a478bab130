//! Makes a failing plan smaller.

use super::{Cluster, Plan, Step};

/// Returns a smaller plan for which `fails` still holds, after at most `attempts` calls.
///
/// Any change moves every later choice of the scheduler, so a fault that needs an exact timing may shrink little.
pub(crate) fn shrink(mut plan: Plan, mut attempts: usize, mut fails: impl FnMut(&Plan) -> bool) -> Plan {
    let mut attempt = |plan: &mut Plan, change: &dyn Fn(&mut Plan)| {
        let mut candidate = plan.clone();
        change(&mut candidate);
        if candidate == *plan || attempts == 0 {
            return false;
        }
        attempts -= 1;
        let still_fails = fails(&candidate);
        if still_fails {
            *plan = candidate;
        }
        still_fails
    };
    let mut length = plan.steps.len().next_power_of_two();
    while length > 0 {
        let mut end = plan.steps.len();
        while end > 0 {
            let start = end.saturating_sub(length);
            attempt(&mut plan, &|plan| remove_steps(&mut plan.steps, start, end));
            end = start;
        }
        length /= 2;
    }
    // Steps refer to clients by their index.
    for index in 0..plan.clients.len() {
        attempt(&mut plan, &|plan| plan.clients[index].copies = 0);
    }
    attempt(&mut plan, &|plan| {
        let Cluster {
            controllers,
            brokers,
            quorum,
            log_dirs,
            shares_metadata_disk,
            is_tiered,
            settings,
            features,
            ..
        } = plan.cluster.clone();
        plan.cluster = Cluster {
            controllers,
            brokers,
            quorum,
            log_dirs,
            shares_metadata_disk,
            is_tiered,
            settings,
            features,
            ..Cluster::default()
        };
    });
    let is_needed = |key: &&String| {
        ["replication.factor", "min.isr", "num.partitions"].iter().any(|end| key.ends_with(end))
    };
    for key in Vec::from_iter(plan.cluster.settings.keys().filter(|key| !is_needed(key)).cloned()) {
        attempt(&mut plan, &|plan| drop(plan.cluster.settings.remove(&key)));
    }
    plan
}

/// Removes steps, and keeps the later ones at their times.
fn remove_steps(steps: &mut Vec<Step>, start: usize, end: usize) {
    let removed_ms: u64 = steps.drain(start..end).map(|step| step.after_ms).sum();
    if let Some(next) = steps.get_mut(start) {
        next.after_ms += removed_ms;
    }
}
