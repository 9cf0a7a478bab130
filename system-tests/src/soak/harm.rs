//! Classifies how a fault impairs a node (outage or data loss), and lists the actions that undo it.

use quotafs::fault::Effect;

use crate::plan::action::{Action, DiskAction, Disks, NodeAction, SegmentAction, TopicAction};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    None,
    /// The node is down, cut off or has a faulty disk.
    Outage,
    /// The node loses data or has its data corrupted.
    Loss,
}

pub(super) fn harm(action: &Action) -> Harm {
    use DiskAction::{Break, Corrupt, DeleteFiles, Fault, Hang, LoseWrites, RestoreCopy, Slow, Wipe};
    use NodeAction::{
        ChangeAddress, CloseControllerPort, Isolate, Kill, Pause, PowerLoss, Restart, Stop, Upgrade,
    };
    match action {
        Action::Disk(Fault(rule), ..) if matches!(rule.effect, Effect::Corrupt(_)) => Harm::Loss,
        Action::Disk(Corrupt | DeleteFiles | LoseWrites | Wipe | RestoreCopy, ..)
        | Action::Node(PowerLoss, _)
        | Action::Topic(TopicAction::Segment { .. }, _) => Harm::Loss,
        Action::Disk(Slow(_) | Hang | Break | Fault(_), ..)
        | Action::Node(
            Kill | Stop | Pause | Isolate | Restart | Upgrade | CloseControllerPort | ChangeAddress,
            _,
        ) => Harm::Outage,
        _ => Harm::None,
    }
}

/// Whether the action corrupts a file without otherwise affecting the node.
pub(super) const fn is_corruption(action: &Action) -> bool {
    matches!(
        action,
        Action::Disk(DiskAction::Corrupt, ..)
            | Action::Topic(TopicAction::Segment { action: SegmentAction::Corrupt, .. }, _)
    )
}

/// Returns the actions that bring a node back to health after the fault `action`.
pub(super) fn undo(action: &Action) -> Vec<Action> {
    let Some(nodes) = action.nodes() else { return Vec::new() };
    let node = |action| Action::Node(action, nodes.clone());
    let repair = |disks: &Disks| Action::Disk(DiskAction::Repair, nodes.clone(), *disks);
    match action {
        _ if is_corruption(action) => Vec::new(),
        Action::Node(NodeAction::Restart | NodeAction::Upgrade | NodeAction::ChangeAddress, _) => Vec::new(),
        Action::Node(NodeAction::Pause, _) => vec![node(NodeAction::Resume)],
        Action::Node(NodeAction::Isolate | NodeAction::CloseControllerPort, _) => vec![Action::Rejoin],
        Action::Disk(DiskAction::Slow(_), _, disks) => vec![repair(disks)],
        // Also start the node: it exits if it cannot report the hung disk to the controller in time.
        Action::Disk(DiskAction::Hang, _, disks) => vec![repair(disks), node(NodeAction::Start)],
        Action::Disk(DiskAction::DeleteFiles, ..) | Action::Topic(..) => vec![node(NodeAction::Heal)],
        Action::Disk(DiskAction::Break | DiskAction::Fault(_) | DiskAction::LoseWrites, _, disks) => {
            vec![repair(disks), node(NodeAction::Kill), node(NodeAction::Start)]
        }
        _ => vec![node(NodeAction::Start)],
    }
}
