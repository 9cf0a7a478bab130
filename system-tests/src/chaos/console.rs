//! The console's state and key bindings, without terminal I/O.

use std::fmt;
use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use crate::cluster::MIB;
use crate::plan::Step;
use crate::plan::action::{Action, DiskAction, Disks, NodeAction, Nodes, SLOW_BYTES_PER_SECOND};
use crate::proxy::client_faults::{ClientFault, Effect};
use crate::report::Latest;

/// The largest disk size that a scenario file accepts.
const DISK_BYTES_MAX: u64 = 1 << 40;
const CLIENT_LATENCY: Duration = Duration::from_millis(500);
/// The number of client requests that a fault affects before it expires, for the console keys that inject connection
/// resets (`B`) and lost Produce responses (`N`).
const CLIENT_FAULT_COUNT: u32 = 10;

/// The help text for the key bindings, in lines of at most 80 columns.
pub(super) const KEYS: [&str; 6] = [
    "space  f fill  e free  s shrink  z squeeze  g grow  n no inodes  D delete files",
    "disk   w slow  h hang  b break  L lose writes  a corrupt  W wipe  m repair",
    "node   k kill  x stop  r start  u upgrade  p pause  c resume  o power loss",
    "proxy  T latency  B reset  N lose responses  E refuse writes  M repair",
    "all    i partition network  j rejoin  R restore files  l elect leaders  H heal",
    "flood  d recreate  y delete records  t retention  v move away  ↑↓ select  q quit",
];

#[derive(Clone, Debug)]
pub(super) struct NodeView {
    pub(super) id: i32,
    /// The state of the node's process, such as `running` or `killed`.
    pub(super) state: &'static str,
    pub(super) directories: usize,
}

/// A disk as the console shows it.
pub(super) struct Row<'a> {
    pub(super) node: &'a NodeView,
    pub(super) disk: Disks,
    pub(super) name: String,
    pub(super) used_bytes: u64,
    pub(super) size_bytes: u64,
    /// The directory state that the broker last reported.
    pub(super) state: &'a str,
}

/// An entry in the console's event log: a step has finished, or a node has exited.
#[derive(Debug)]
pub(super) struct Event {
    pub(super) at: Duration,
    pub(super) text: String,
    pub(super) is_error: bool,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.text.replace(char::is_control, " ");
        write!(f, "{} {:5.1} s  {text}", if self.is_error { "✗" } else { "✓" }, self.at.as_secs_f64())
    }
}

#[derive(Debug, PartialEq)]
pub(super) enum Command {
    Do(Action),
    Quit,
}

/// The console state, shared by the terminal thread and the thread that runs the steps.
#[derive(Debug, Default)]
pub(super) struct Console {
    pub(super) bootstrap: String,
    /// A tip for the user, shown in place of the event log while that is empty.
    pub(super) hint: String,
    pub(super) nodes: Vec<NodeView>,
    pub(super) faults: Vec<String>,
    pub(super) latest: Latest,
    pub(super) selected: usize,
    /// The event log, oldest first.
    pub(super) events: Vec<Event>,
    /// The name and start time of the step in progress.
    pub(super) running: Option<(String, Instant)>,
    pub(super) queued: usize,
    /// Whether the last key was ignored because the queue was full.
    pub(super) is_queue_full: bool,
    pub(super) drops_queued_steps: bool,
    pub(super) is_closed: bool,
}

impl Console {
    pub(super) fn new(bootstrap: String) -> Self {
        Self { bootstrap, ..Self::default() }
    }

    /// Marks the next queued step as running.
    pub(super) fn begin(&mut self, name: String, now: Instant) {
        self.running = Some((name, now));
        self.queued = self.queued.saturating_sub(1);
    }

    /// The rows of the disk table: for each node, its log directories followed by its metadata disk.
    pub(super) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.nodes.iter().flat_map(move |node| {
            let logs = (0..node.directories).map(|index| (Disks::Index(index), format!("data-{index}")));
            logs.chain([(Disks::Metadata, "metadata".into())]).map(move |(disk, name)| {
                let sample = self.latest.disks.get(&format!("{}/{name}", node.id));
                let (used_bytes, size_bytes, state) =
                    sample.map_or((0, 0, ""), |(used, size, state)| (*used, *size, state.as_str()));
                Row { node, disk, name, used_bytes, size_bytes, state }
            })
        })
    }

    /// Handles a key press and returns its command, if any. Keys that move the selection return `None`.
    pub(super) fn press(&mut self, key: KeyEvent) -> Option<Command> {
        // Handle Ctrl-C here, because a terminal in raw mode delivers it as a key press instead of a signal.
        if key.modifiers.contains(KeyModifiers::CONTROL) && matches!(key.code, KeyCode::Char('c' | 'C' | 'd'))
        {
            self.drops_queued_steps = true;
            return Some(Command::Quit);
        }
        if !key.modifiers.difference(KeyModifiers::SHIFT).is_empty() {
            return None;
        }
        let last = self.rows().count().saturating_sub(1);
        match key.code {
            KeyCode::Char('q') | KeyCode::Esc => return Some(Command::Quit),
            KeyCode::Char(letter) => {
                return action(letter, &self.rows().nth(self.selected)?).map(Command::Do);
            }
            KeyCode::Up => self.selected = self.selected.saturating_sub(1),
            KeyCode::Down => self.selected = (self.selected + 1).min(last),
            KeyCode::Home => self.selected = 0,
            KeyCode::End => self.selected = last,
            _ => {}
        }
        None
    }
}

fn action(key: char, row: &Row<'_>) -> Option<Action> {
    let disk = |action| Action::Disk(action, row.node.id.into(), row.disk);
    let node = |action| Action::Node(action, row.node.id.into());
    let client = |effect, apis: &[&'static str], count| {
        let fault = ClientFault { apis: apis.to_vec(), count, ..ClientFault::new(effect) };
        Action::Client(fault, Some(row.node.id.into()))
    };
    Some(match key {
        'f' => disk(DiskAction::Fill),
        'e' => disk(DiskAction::Free),
        's' => disk(DiskAction::Shrink),
        'z' => disk(DiskAction::Squeeze),
        'g' if row.size_bytes > 0 => {
            disk(DiskAction::Resize(row.size_bytes.saturating_mul(2).min(DISK_BYTES_MAX)))
        }
        'n' => disk(DiskAction::LimitFiles(0)),
        'D' => disk(DiskAction::DeleteFiles),
        'w' => disk(DiskAction::Slow(SLOW_BYTES_PER_SECOND)),
        'h' => disk(DiskAction::Hang),
        'b' => disk(DiskAction::Break),
        'L' => disk(DiskAction::LoseWrites),
        'a' => disk(DiskAction::Corrupt),
        'W' => disk(DiskAction::Wipe),
        'm' => disk(DiskAction::Repair),
        'k' => node(NodeAction::Kill),
        'x' => node(NodeAction::Stop),
        'r' => node(NodeAction::Start),
        'u' => node(NodeAction::Upgrade),
        'p' => node(NodeAction::Pause),
        'c' => node(NodeAction::Resume),
        'o' => node(NodeAction::PowerLoss),
        'i' => node(NodeAction::Isolate),
        'R' => node(NodeAction::RestoreFiles),
        'T' => client(Effect::Delay(CLIENT_LATENCY), &[], None),
        'B' => client(Effect::Reset, &[], Some(CLIENT_FAULT_COUNT)),
        'N' => client(Effect::LoseResponse, &["Produce"], Some(CLIENT_FAULT_COUNT)),
        'E' => client(Effect::Fail(ResponseError::NotEnoughReplicas.into()), &["Produce"], None),
        'M' => Action::RepairClients(Some(row.node.id.into())),
        'j' => Action::Rejoin,
        'l' => Action::ElectLeaders,
        'H' => Action::Node(NodeAction::Heal, Nodes::All),
        'd' => Step::Relieve.into(),
        'y' => Step::DeleteRecords.into(),
        't' => Step::Retain(4 * MIB).into(),
        'v' => Step::Evacuate(row.node.id).into(),
        _ => return None,
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::chaos) fn console(nodes: i32) -> Console {
        let addresses: Vec<_> = (1..=nodes).map(|id| format!("127.200.200.{id}:29092")).collect();
        let mut console = Console::new(addresses.join(","));
        console.nodes = (1..=nodes).map(|id| NodeView { id, state: "running", directories: 2 }).collect();
        let names: Vec<_> = console.rows().map(|row| format!("{}/{}", row.node.id, row.name)).collect();
        console.latest.disks =
            names.into_iter().map(|name| (name, (MIB, 10 * MIB, "online".into()))).collect();
        console
    }

    #[test]
    fn keys_act_on_the_selected_disk() {
        let mut console = console(2);
        for key in [KeyCode::Up, KeyCode::End, KeyCode::Down, KeyCode::Up] {
            assert_eq!(console.press(key.into()), None);
        }
        let mut press = |letter| console.press(KeyCode::Char(letter).into());
        let disk = |action| Some(Command::Do(Action::Disk(action, 2.into(), Disks::Index(1))));
        assert_eq!(press('f'), disk(DiskAction::Fill));
        assert_eq!(press('g'), disk(DiskAction::Resize(20 * MIB)));
        assert_eq!(press('k'), Some(Command::Do(Action::Node(NodeAction::Kill, 2.into()))));
        let Some(Command::Do(fault)) = press('N') else { panic!("N has no action") };
        assert_eq!(fault.to_string(), "lose-responses (Produce, count 10) on node 2");
        assert_eq!(press('q'), Some(Command::Quit));
    }

    #[test]
    fn ctrl_c_quits_and_other_control_keys_inject_nothing() {
        let mut console = console(1);
        let mut press = |letter| console.press(KeyEvent::new(KeyCode::Char(letter), KeyModifiers::CONTROL));
        assert_eq!([press('z'), press('s'), press('l'), press('c')], [None, None, None, Some(Command::Quit)]);
    }

    #[test]
    fn the_help_lists_exactly_the_bound_keys() {
        let mut console = console(1);
        for letter in ('a'..='z').chain('A'..='Z') {
            let is_listed = KEYS.iter().any(|line| line.contains(&format!("  {letter} ")));
            assert_eq!(console.press(KeyCode::Char(letter).into()).is_some(), is_listed, "{letter}");
        }
    }
}
