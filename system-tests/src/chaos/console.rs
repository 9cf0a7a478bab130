//! The console's state and key bindings, without terminal I/O.

use ratatui::crossterm::event::KeyCode;

use crate::cluster::MIB;
use crate::step::{Place, Step};

/// A log directory as the console shows it.
#[derive(Clone, Debug, Default)]
pub(super) struct DirectoryView {
    pub(super) used_bytes: u64,
    pub(super) size_bytes: u64,
    /// As the broker says it; empty where it says nothing.
    pub(super) state: String,
}

/// A node as the console shows it.
#[derive(Clone, Debug)]
pub(super) struct NodeView {
    pub(super) id: i32,
    pub(super) running: bool,
    pub(super) leads: usize,
    pub(super) directories: Vec<DirectoryView>,
}

/// The action of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Do this to the cluster.
    Do(Step),
    /// Leave.
    Quit,
}

/// The console's state.
#[derive(Debug, Default)]
pub(super) struct Console {
    pub(super) nodes: Vec<NodeView>,
    pub(super) selected: usize,
    pub(super) acknowledged_per_second: u64,
    pub(super) leaderless: usize,
    /// The steps and their results, the newest last.
    pub(super) events: Vec<String>,
}

/// The keys, as the bottom line explains them.
pub(super) const KEYS: &str = "↑↓ directory   f fill  e empty  s shrink  z squeeze  g grow   w slow  h hang  b break  m repair   d \
     delete flood  y its records  t its old ones  v move it away   k kill  x stop  r start  u upgrade  p \
     pause  c continue   q quit";

impl Console {
    /// Every directory, in the order of the rows.
    fn places(&self) -> impl Iterator<Item = (Place, &DirectoryView)> {
        self.nodes.iter().flat_map(|node| {
            let places = node.directories.iter().enumerate();
            places.map(|(directory, view)| (Place { node: node.id, directory }, view))
        })
    }

    /// The action of a key. Moving the selection has none.
    pub(super) fn press(&mut self, key: KeyCode) -> Option<Action> {
        let rows = self.places().count();
        let (place, size_bytes) =
            self.places().nth(self.selected).map(|(place, view)| (place, view.size_bytes))?;
        let step = match key {
            KeyCode::Up => {
                self.selected = self.selected.saturating_sub(1);
                return None;
            }
            KeyCode::Down => {
                self.selected = (self.selected + 1).min(rows.saturating_sub(1));
                return None;
            }
            KeyCode::Char('q') | KeyCode::Esc => return Some(Action::Quit),
            KeyCode::Char('f') => Step::Fill(place),
            KeyCode::Char('e') => Step::Unfill(place),
            KeyCode::Char('s') => Step::Shrink(place),
            KeyCode::Char('g') => Step::Resize(place, size_bytes * 2),
            KeyCode::Char('z') => Step::Squeeze(place),
            KeyCode::Char('w') => Step::Slow(place),
            KeyCode::Char('h') => Step::Hang(place),
            KeyCode::Char('b') => Step::Break(place),
            KeyCode::Char('m') => Step::Mend(place),
            KeyCode::Char('d') => Step::Relieve,
            KeyCode::Char('y') => Step::DeleteRecords,
            KeyCode::Char('t') => Step::Retain(4 * MIB),
            KeyCode::Char('v') => Step::Evacuate(place.node),
            KeyCode::Char('k') => Step::Kill(place.node),
            KeyCode::Char('x') => Step::Stop(place.node),
            KeyCode::Char('r') => Step::Start(place.node),
            KeyCode::Char('u') => Step::Upgrade(place.node),
            KeyCode::Char('p') => Step::Pause(place.node),
            KeyCode::Char('c') => Step::Continue(place.node),
            _ => return None,
        };
        Some(Action::Do(step))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_act_on_the_selected_directory() {
        let directories = vec![DirectoryView { used_bytes: 1, size_bytes: 10, state: String::new() }; 2];
        let node = |id| NodeView { id, running: true, leads: 0, directories: directories.clone() };
        let mut console = Console { nodes: vec![node(1), node(2)], ..Console::default() };
        assert_eq!(console.press(KeyCode::Up), None);
        for _ in 0..9 {
            assert_eq!(console.press(KeyCode::Down), None);
        }
        let place = Place { node: 2, directory: 1 };
        assert_eq!(console.press(KeyCode::Char('f')), Some(Action::Do(Step::Fill(place))));
        assert_eq!(console.press(KeyCode::Char('g')), Some(Action::Do(Step::Resize(place, 20))));
        assert_eq!(console.press(KeyCode::Char('k')), Some(Action::Do(Step::Kill(2))));
        assert_eq!(console.press(KeyCode::Char('q')), Some(Action::Quit));
    }
}
