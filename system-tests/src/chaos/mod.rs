//! An interactive console for injecting faults into a running cluster. The session is saved as a scenario file.
//!
//! Fault injection steps run on the calling thread, which owns the nodes' processes. The terminal UI runs on a
//! separate thread, so that it stays responsive while a step blocks.

mod console;
mod recording;
mod screen;
mod terminal;

use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use parking_lot::Mutex;

pub(crate) use recording::Recording;

use crate::action::Action;
use crate::cluster::Cluster;
use crate::plan::{ClusterShape, Plan};
use crate::scenario::TestContext;
use crate::session::Session;
use crate::step::{REFUSAL_TIMEOUT, Script, standard_plan};
use crate::wait;
use console::{Console, Event, NodeView};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of queued steps.
const QUEUE_LENGTH: usize = 16;

/// Starts the workloads and runs the console, then removes all faults and checks the records. The steps are saved as
/// JSON in `file`, and with their timing in a TOML file next to it. If a file already exists, a numeric suffix is
/// added to the new file's name.
///
/// # Errors
/// When the topics cannot be made, there is no terminal, a file cannot be written or the checks fail.
pub fn run(cluster: &mut Cluster, script: Script, file: &Path) -> anyhow::Result<()> {
    let mut plan = plan(script.shape());
    plan.steps = script.steps.into_iter().map(|step| Action::from(step).into()).collect();
    let mut recording = Recording::create(plan.clone(), &file.with_extension("toml"), Some(file.into()))?;
    session(&TestContext::attach(cluster)?, cluster, &plan, &mut recording)
}

/// The workload of a console session.
pub(crate) fn plan(shape: ClusterShape) -> Plan {
    Plan { description: "A session at the console.".into(), ..standard_plan("chaos", shape) }
}

/// Runs the console until the user leaves it, and then the final checks.
pub(crate) fn session(
    context: &TestContext,
    cluster: &mut Cluster,
    plan: &Plan,
    recording: &mut Recording,
) -> anyhow::Result<()> {
    let hint = format!("data-0 of node 1 is mounted at {}", cluster.disk(1, 0)?.path().display());
    let console = Mutex::new(Console { hint, ..Console::new(cluster.bootstrap()) });
    let session = Session::start(context, cluster, plan)?;
    recording.write()?;
    let mut worker = Worker { context, session, recording, console: &console, failure: None };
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
    let saved = recording.finish(session.elapsed()).map(|lines| lines.iter().for_each(|line| say(line)));
    served.context("running the console")?;
    say("checking the cluster; Ctrl-C skips this");
    let checked = session.finish();
    failure.map_or(checked, Err).and(saved)
}

struct Worker<'a, 'b> {
    context: &'a TestContext,
    session: Session<'b>,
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
            self.context.recorder().keep_alive();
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
        self.session.injector.timeout = REFUSAL_TIMEOUT;
        let result = self.context.recorder().attempt_silently(&name, || self.session.injector.apply(&action));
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
