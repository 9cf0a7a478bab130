//! Generates an endless sequence of random steps from a seed. The steps always leave a majority of the controllers
//! available.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::cluster::{Layout, MIB};
use crate::plan::{Place, Step};

/// A node's state after the steps so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodeState {
    Running,
    Paused,
    Down,
    /// The node is partitioned from the others.
    Cut,
    /// I/O hangs on the log directory with this index.
    Hanging(usize),
    /// Writes fail on the log directory with this index.
    Broken(usize),
    /// The disk is repaired, but its directory stays offline until the node restarts.
    Repaired,
}

/// An endless iterator of random steps, determined by a seed and a cluster layout.
#[derive(Debug)]
pub struct Steps {
    random: StdRng,
    directory_bytes: u64,
    directories: usize,
    links: bool,
    nodes: Vec<(i32, NodeState)>,
}

impl Steps {
    /// Creates the step generator for `seed` and a cluster layout.
    #[must_use]
    pub fn new(seed: u64, layout: &Layout) -> Self {
        Self {
            random: StdRng::seed_from_u64(seed),
            directory_bytes: layout.directories_bytes.iter().copied().max().unwrap_or(0),
            directories: layout.directories_bytes.len(),
            links: layout.links,
            nodes: layout.node_ids().map(|id| (i32::from(id), NodeState::Running)).collect(),
        }
    }

    fn place(&mut self) -> Option<Place> {
        let (node, _) = *self.nodes.choose(&mut self.random)?;
        Some(Place { node, directory: self.random.random_range(0..self.directories.max(1)) })
    }
}

impl Iterator for Steps {
    type Item = Step;

    fn next(&mut self) -> Option<Step> {
        let place = self.place()?;
        let unavailable = self.nodes.iter().filter(|(_, state)| *state != NodeState::Running).count();
        let may_disrupt = unavailable < self.nodes.len().saturating_sub(1) / 2;
        let choice = self.random.random_range(0..20);

        let (node, state) = self.nodes.iter_mut().find(|(node, _)| *node == place.node)?;
        let (step, next) = match *state {
            NodeState::Running if may_disrupt && choice >= 12 => disrupt(place, choice, self.links),
            NodeState::Down if choice < 12 => (Step::Start(*node), NodeState::Running),
            NodeState::Paused if choice < 16 => (Step::Continue(*node), NodeState::Running),
            NodeState::Cut if choice < 16 => (Step::Rejoin, NodeState::Running),
            NodeState::Hanging(directory) if choice < 16 => {
                (Step::Mend(Place { directory, ..place }), NodeState::Running)
            }
            NodeState::Broken(directory) if choice < 16 => {
                (Step::Mend(Place { directory, ..place }), NodeState::Repaired)
            }
            // Filling or freeing this node's hung disk would block the test runner. Choose `Relieve` instead, which
            // only sends admin requests to delete and recreate the topic that fills the disks.
            NodeState::Hanging(_) => (Step::Relieve, *state),
            NodeState::Repaired => (Step::Kill(*node), NodeState::Down),
            state => (fill_or_free(place, choice, self.directory_bytes), state),
        };
        *state = next;
        Some(step)
    }
}

/// Chooses a step that makes the node fully or partly unavailable.
const fn disrupt(place: Place, choice: u32, links: bool) -> (Step, NodeState) {
    let node = place.node;
    match choice {
        12 | 13 => (Step::Kill(node), NodeState::Down),
        14 => (Step::Stop(node), NodeState::Down),
        15 => (Step::Pause(node), NodeState::Paused),
        16 => (Step::Hang(place), NodeState::Hanging(place.directory)),
        17 => (Step::Break(place), NodeState::Broken(place.directory)),
        18 if links => (Step::Cut(node), NodeState::Cut),
        _ => (Step::Upgrade(node), NodeState::Running),
    }
}

/// Chooses a step that fills a disk or frees disk space.
const fn fill_or_free(place: Place, choice: u32, directory_bytes: u64) -> Step {
    match choice {
        0..=3 => Step::Fill(place),
        4 => Step::Shrink(place),
        5 => Step::Squeeze(place),
        6 => Step::Resize(place, directory_bytes),
        7 => Step::Relieve,
        8 => Step::DeleteRecords,
        9 => Step::Retain(4 * MIB),
        10 => Step::Evacuate(place.node),
        _ => Step::Unfill(place),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_repeats_its_steps_and_a_majority_always_runs() {
        let layout = Layout { links: true, ..Layout::new(3, 2) };
        let steps: Vec<_> = Steps::new(7, &layout).take(500).collect();
        assert_eq!(steps, Steps::new(7, &layout).take(500).collect::<Vec<_>>());
        assert_ne!(steps, Steps::new(8, &layout).take(500).collect::<Vec<_>>());

        let mut unavailable = std::collections::BTreeSet::new();
        let mut hanging = None;
        for step in steps {
            match step {
                Step::Kill(node) => _ = unavailable.insert(node),
                Step::Stop(node) | Step::Pause(node) | Step::Cut(node) => assert!(unavailable.insert(node)),
                Step::Break(place) => assert!(unavailable.insert(place.node)),
                Step::Hang(place) => {
                    assert!(unavailable.insert(place.node));
                    hanging = Some(place);
                }
                Step::Mend(place) if hanging == Some(place) => {
                    assert!(unavailable.remove(&place.node));
                    hanging = None;
                }
                Step::Start(node) | Step::Continue(node) => assert!(unavailable.remove(&node)),
                Step::Rejoin => unavailable.clear(),
                _ => {}
            }
            assert!(unavailable.len() <= 1);
        }
    }
}
