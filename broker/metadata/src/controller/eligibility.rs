//! The eligible leader replicas (ELR) and the last known ELR of a partition (KIP-966).
//!
//! The high watermark does not advance while the ISR is smaller than `min.insync.replicas`. A replica that leaves the
//! ISR in that state therefore still has every committed record, and is safe to elect unless it loses data itself.

use wire::ids::BrokerId;

use crate::image::PartitionImage;

/// The ways in which a broker's replica may have lost records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// After an unclean shutdown, records that were not synced may be gone.
    Unsynced(BrokerId),
    /// The log is gone.
    Everything(BrokerId),
}

/// Updates the ELR and the last known ELR of `next` ahead of a leader election. Replicas that have left the ISR since
/// `before` join the ELR. `loss` names a replica that may have lost records, which is then removed from the ELR.
pub(super) fn track(before: &PartitionImage, next: &mut PartitionImage, has_elr: bool, loss: Option<Loss>) {
    let was_complete = |broker: &BrokerId| before.isr.contains(broker) || next.eligible.contains(broker);
    let outside = next.replicas.iter().copied().filter(|broker| !next.isr.contains(broker));
    next.eligible = outside.filter(was_complete).collect();
    if let Some(leader) = before.leader.filter(|_| next.isr.is_empty()) {
        next.last_eligible.retain(|broker| *broker != leader);
        next.last_eligible.insert(0, leader);
    }
    next.last_eligible.retain(|broker| next.replicas.contains(broker));
    match loss {
        Some(Loss::Unsynced(lost)) if has_elr => demote(next, |broker| broker == lost),
        Some(Loss::Everything(lost)) => {
            for members in [&mut next.isr, &mut next.eligible, &mut next.last_eligible] {
                members.retain(|broker| *broker != lost);
            }
        }
        Some(Loss::Unsynced(_)) | None => {}
    }
    // With ELR disabled, only the ISR records which replica is safe to elect. If it has become empty, put back one
    // replica that has all committed records, preferably the last leader.
    if !has_elr && next.isr.is_empty() {
        let mut last_leader_first = next.last_eligible.iter().chain(&next.eligible);
        next.isr.extend(last_leader_first.find(|broker| next.eligible.contains(broker)));
    }
}

/// Moves the ELR members that match `which` to the last known ELR. After that, they can be elected only by unclean
/// recovery.
pub(super) fn demote(partition: &mut PartitionImage, which: impl Fn(BrokerId) -> bool) {
    for broker in partition.eligible.extract_if(.., |broker| which(*broker)) {
        if !partition.last_eligible.contains(&broker) {
            partition.last_eligible.push(broker);
        }
    }
}

/// Clears the ELR and the last known ELR once the ISR has at least `min_isr` members.
pub(super) fn prune(partition: &mut PartitionImage, min_isr: usize) {
    let PartitionImage { isr, eligible, last_eligible, .. } = partition;
    let stays = |broker: &BrokerId| isr.len() < min_isr && !isr.contains(broker);
    eligible.retain(stays);
    last_eligible.retain(|broker| stays(broker) && (isr.is_empty() || !eligible.contains(broker)));
}
