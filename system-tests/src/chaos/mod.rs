//! A console to break a running cluster by hand; what was done can be done again.

mod console;
mod screen;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use ratatui::crossterm::event::{self, Event, KeyEventKind};

use crate::cluster::{Cluster, Disk};
use crate::step::{Script, flood, flooding};
use crate::wait;
use crate::workload::{Clock, Producers};
use console::{Action, Console, DirectoryView, NodeView};

const FRAME: Duration = Duration::from_millis(250);

/// Loads the cluster, and does what keys ask for until the person has had enough. The steps are saved in
/// `file`.
///
/// # Errors
/// When the topic cannot be made, there is no terminal or the file cannot be written.
pub fn run(cluster: &mut Cluster, mut script: Script, file: &Path) -> anyhow::Result<()> {
    cluster.operator().create_topic(&flood(script.nodes))?;
    let load = flooding().start(&cluster.bootstrap(), Clock::start())?;
    let seen = Seen::watch(cluster);
    let mut terminal = ratatui::try_init()?;
    let result = serve(&mut terminal, cluster, &load, &seen, &mut script);
    ratatui::restore();
    seen.stop.store(true, Ordering::Relaxed);
    script.write(file)?;
    result
}

fn serve(
    terminal: &mut ratatui::DefaultTerminal,
    cluster: &mut Cluster,
    load: &Producers,
    seen: &Seen,
    script: &mut Script,
) -> anyhow::Result<()> {
    let mut console = Console::default();
    let (mut counted, mut counted_at) = (0, Instant::now());
    while !wait::is_interrupted() {
        look(&mut console, cluster, seen);
        if counted_at.elapsed() >= Duration::from_secs(1) {
            let acknowledged = load.acknowledged();
            console.acknowledged_per_second =
                (acknowledged - counted) * 1_000 / u64::try_from(counted_at.elapsed().as_millis())?;
            (counted, counted_at) = (acknowledged, Instant::now());
        }
        terminal.draw(|frame| screen::draw(frame, &console))?;
        if !event::poll(FRAME)? {
            continue;
        }
        let Event::Key(key) = event::read()? else { continue };
        if key.kind != KeyEventKind::Press {
            continue;
        }
        match console.press(key.code) {
            None => {}
            Some(Action::Quit) => break,
            Some(Action::Do(step)) => {
                let event = match step.apply(cluster) {
                    Ok(()) => step.to_string(),
                    Err(error) => format!("{step}: {error:#}"),
                };
                console.events.push(event);
                script.steps.push(step);
            }
        }
    }
    Ok(())
}

fn look(console: &mut Console, cluster: &Cluster, seen: &Seen) {
    let seen = seen.latest.lock().clone();
    console.leaderless = seen.leaders.iter().filter(|leader| leader.is_none()).count();
    let directory = |disk: &Disk| {
        let usage = disk.usage().ok();
        DirectoryView {
            used_bytes: usage.map_or(0, |usage| usage.used_bytes),
            size_bytes: usage.map_or(0, |usage| usage.size_bytes),
            state: seen.states.get(disk.path()).cloned().unwrap_or_default(),
        }
    };
    let nodes = cluster.nodes().iter().map(|node| NodeView {
        id: node.id,
        running: node.is_running(),
        leads: seen.leaders.iter().filter(|leader| **leader == Some(node.id)).count(),
        directories: node.directories.iter().map(directory).collect(),
    });
    console.nodes = nodes.collect();
}

/// The state that the brokers report.
#[derive(Clone, Default)]
struct Reported {
    /// The leader of each partition.
    leaders: Vec<Option<i32>>,
    /// The state of each log directory.
    states: HashMap<PathBuf, String>,
}

/// Asks the brokers beside the console, which one that hangs must not block.
struct Seen {
    latest: Arc<Mutex<Reported>>,
    stop: Arc<AtomicBool>,
}

impl Seen {
    fn watch(cluster: &Cluster) -> Self {
        let watch = Self { latest: Arc::default(), stop: Arc::default() };
        let (latest, stop) = (Arc::clone(&watch.latest), Arc::clone(&watch.stop));
        let operator = cluster.operator();
        let brokers: Vec<_> = cluster.nodes().iter().map(|node| node.address.ip()).collect();
        std::thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                let states = brokers.iter().flat_map(|broker| Cluster::states_at(*broker));
                let states = states.collect();
                let leaders = operator.leaders().map(|leaders| leaders.into_values().collect());
                let mut latest = latest.lock();
                latest.states = states;
                if let Ok(leaders) = leaders {
                    latest.leaders = leaders;
                }
                drop(latest);
                std::thread::sleep(FRAME);
            }
        });
        watch
    }
}
