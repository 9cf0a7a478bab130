//! An interactive console for injecting faults into a running cluster. The session is saved as a scenario file.
//!
//! Fault injection steps run on the calling thread, which owns the nodes' processes. The terminal UI runs on a
//! separate thread, so that it stays responsive while a step blocks.

mod console;
mod recording;
mod screen;
mod terminal;

use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use parking_lot::Mutex;

pub(crate) use recording::{Recording, create_new};

pub use crate::deprecated::chaos::*;

use crate::engine::Session;
use crate::plan::action::Action;
use crate::plan::{ClusterShape, Plan, REFUSAL_TIMEOUT, Task, standard_plan};
use crate::wait;
use console::{Console, Event, NodeView};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of queued steps.
const QUEUE_LENGTH: usize = 16;

/// The workload of a console session.
pub(crate) fn plan(shape: ClusterShape) -> Plan {
    Plan { description: "A session at the console.".into(), ..standard_plan("chaos", shape) }
}

/// Runs the console until the user leaves it.
pub(crate) fn serve(session: &mut Session<'_>, recording: &mut Recording) -> anyhow::Result<()> {
    let context = session.context;
    let cluster = session.cluster();
    let hint = format!("data-0 of node 1 is mounted at {}", cluster.disk(1, 0)?.path().display());
    let console = Mutex::new(Console { hint, ..Console::new(cluster.bootstrap()) });
    recording.write()?;
    let mut worker = Worker { session, recording, console: &console, failure: None };
    worker.publish();
    let (sender, receiver) = sync_channel(QUEUE_LENGTH);
    let served = std::thread::scope(|scope| {
        let terminal = scope.spawn(|| terminal::serve(&console, context.recorder(), sender));
        worker.work(receiver);
        terminal.join().unwrap_or_else(|_| Err(anyhow!("the console panicked")))
    });
    let Worker { session, recording, failure, .. } = worker;
    let say = |line: &str| context.recorder().say(line);
    console.lock().events.iter().for_each(|event| say(&format!("  {event}")));
    let saved = recording.finish(session.elapsed()).map(|line| say(&line));
    served.context("running the console")?;
    failure.map_or(saved, Err)?;
    say("checking the cluster; Ctrl-C skips this");
    Ok(())
}

struct Worker<'a, 'b> {
    session: &'a mut Session<'b>,
    recording: &'a mut Recording,
    console: &'a Mutex<Console>,
    /// The first unexpected exit of a node.
    failure: Option<anyhow::Error>,
}

impl Worker<'_, '_> {
    /// Runs steps until the terminal's thread has ended.
    fn work(&mut self, steps: Receiver<Action>) {
        let _closer = Closer(self.console);
        while !wait::is_interrupted() {
            self.session.context.recorder().keep_alive();
            let step = steps.recv_timeout(POLL_INTERVAL);
            self.reap();
            match step {
                Ok(_) if self.console.lock().drops_queued_steps => {}
                Ok(action) => self.perform(action),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            self.publish();
        }
    }

    fn perform(&mut self, action: Action) {
        let at = self.session.elapsed();
        let name = action.to_string();
        self.console.lock().begin(name.clone(), Instant::now());
        let task = Task::Do(action.clone());
        let result = self
            .session
            .context
            .recorder()
            .attempt_silently(&name, || self.session.perform(&task, REFUSAL_TIMEOUT));
        let saved = self.recording.add(at, action, result.is_err().then_some(REFUSAL_TIMEOUT));
        let mut console = self.console.lock();
        console.running = None;
        console.events.push(match result {
            Ok(()) => Event { at, text: name, is_error: false },
            Err(error) => Event { at, text: format!("{name}: {error:#}"), is_error: true },
        });
        console.events.extend(saved.err().map(|error| Event {
            at,
            text: format!("{error:#}"),
            is_error: true,
        }));
    }

    fn reap(&mut self) {
        let text = match self.session.injector.reap(&[]) {
            Ok(None) => return,
            Ok(Some(line)) => line,
            Err(error) => {
                let text = error.to_string().lines().next().unwrap_or_default().to_owned();
                self.failure.get_or_insert(error);
                text
            }
        };
        self.console.lock().events.push(Event { at: self.session.elapsed(), text, is_error: true });
    }

    fn publish(&self) {
        let injector = &self.session.injector;
        let nodes = injector.cluster.nodes().iter().map(|node| NodeView {
            id: node.id,
            state: injector.process_state(node),
            directories: node.directories.len(),
        });
        let nodes = nodes.collect();
        let faults = injector.active_faults();
        let mut console = self.console.lock();
        console.nodes = nodes;
        console.faults = faults;
    }
}

/// A guard that tells the terminal thread to exit when the worker returns or panics.
struct Closer<'a>(&'a Mutex<Console>);

impl Drop for Closer<'_> {
    fn drop(&mut self) {
        self.0.lock().is_closed = true;
    }
}
