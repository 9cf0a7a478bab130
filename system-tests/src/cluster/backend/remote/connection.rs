//! The runner's connection to a remote agent.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};

use anyhow::{Context as _, anyhow};
use parking_lot::{Condvar, Mutex, MutexGuard};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{AgentMessage, Request, RequestEnvelope};

/// The wait status reported for a process whose host has become unreachable. It encodes exit code 255, which ssh uses
/// for connection errors.
const LOST: i32 = 255 << 8;

/// A thread-safe client of the agent. Dropping it makes the agent exit.
#[derive(Debug)]
pub(super) struct Connection {
    requests: Mutex<Option<ChildStdin>>,
    next: AtomicU64,
    inbox: Arc<Inbox>,
    agent: Child,
}

#[derive(Debug, Default)]
struct Inbox {
    state: Mutex<State>,
    ended: Condvar,
}

#[derive(Debug, Default)]
struct State {
    pending: HashMap<u64, Sender<Result<Value, String>>>,
    processes: HashMap<u64, Server>,
    is_lost: bool,
}

/// The state of a remote server.
#[derive(Debug)]
struct Server {
    log: File,
    status: Option<ExitStatus>,
}

impl Connection {
    /// Runs the command that starts the agent.
    pub(super) fn open(mut command: Command) -> anyhow::Result<Self> {
        let mut agent =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("starting ssh")?;
        let output = agent.stdout.take().context("the agent has no output")?;
        let inbox = Arc::new(Inbox::default());
        let listener = Arc::clone(&inbox);
        std::thread::spawn(move || listener.listen(output));
        Ok(Self { requests: Mutex::new(agent.stdin.take()), next: AtomicU64::new(0), inbox, agent })
    }

    /// Returns an ID that is unique on this connection.
    pub(super) fn next_id(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    /// Sends a request and waits for the response.
    pub(super) fn call<T: DeserializeOwned>(&self, request: Request) -> anyhow::Result<T> {
        let (id, (answer, receiver)) = (self.next_id(), channel());
        {
            let mut state = self.inbox.state();
            if state.is_lost {
                return Err(lost());
            }
            state.pending.insert(id, answer);
        }
        let mut line = serde_json::to_vec(&RequestEnvelope { id, request })?;
        line.push(b'\n');
        if let Some(requests) = &mut *self.requests.lock() {
            requests.write_all(&line).map_err(|_| lost())?;
        }
        let answer = receiver.recv().map_err(|_| lost())?;
        Ok(serde_json::from_value(answer.map_err(|error| anyhow!(error))?)?)
    }

    /// Registers `log` as the destination of the server's output.
    pub(super) fn expect_server(&self, process: u64, log: File) {
        self.inbox.state().processes.insert(process, Server { log, status: None });
    }

    /// A server's exit status, if it has exited.
    pub(super) fn ended(&self, process: u64) -> Option<ExitStatus> {
        let state = self.inbox.state();
        let ended = state.processes.get(&process).and_then(|server| server.status);
        ended.or_else(|| state.is_lost.then(|| ExitStatus::from_raw(LOST)))
    }

    /// Waits for a server to exit, and drops its state.
    pub(super) fn forget(&self, process: u64) {
        let runs = |state: &mut State| {
            !state.is_lost && state.processes.get(&process).is_some_and(|server| server.status.is_none())
        };
        let mut state = self.inbox.state();
        self.inbox.ended.wait_while(&mut state, runs);
        state.processes.remove(&process);
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        drop(self.requests.get_mut().take());
        let _ = self.agent.wait();
    }
}

impl Inbox {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn listen(&self, output: ChildStdout) {
        for line in BufReader::new(output).lines() {
            let Some(message) = line.ok().and_then(|line| serde_json::from_str(&line).ok()) else { break };
            self.handle_message(message);
        }
        let mut state = self.state();
        state.is_lost = true;
        // Fail all pending requests by dropping their response channels.
        state.pending.clear();
        self.ended.notify_all();
    }

    fn handle_message(&self, message: AgentMessage) {
        let mut state = self.state();
        match message {
            AgentMessage::Answer { id, answer } => {
                if let Some(caller) = state.pending.remove(&id) {
                    let _ = caller.send(answer);
                }
            }
            AgentMessage::Printed { process, text } => {
                if let Some(server) = state.processes.get_mut(&process)
                    && let Err(error) = server.log.write_all(text.as_bytes())
                {
                    tracing::warn!(%error, "a server's log cannot be written");
                }
            }
            AgentMessage::Ended { process, status } => {
                if let Some(server) = state.processes.get_mut(&process) {
                    server.status = Some(ExitStatus::from_raw(status));
                }
                self.ended.notify_all();
            }
        }
    }
}

fn lost() -> anyhow::Error {
    anyhow!("the connection to the host is lost")
}
