//! The agent that runs on a remote host and manages its disks and server processes for the test runner.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{BufRead, Read as _, Write};
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use parking_lot::{Mutex, MutexGuard};
use rustix::fs::{CWD, FileType, Mode, OFlags, fcntl_setfl, mknodat, open};
use rustix::process::Signal;
use serde_json::{Value, to_value};

use super::{AgentMessage, CommandLine, CommandOutput, Request, RequestEnvelope};
use crate::cluster::backend::local::{LocalHost, Network};
use crate::cluster::backend::{Host as _, Process, Volume};

/// The interval at which a server that closed its output is checked for exit.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The machine's own network, which the agent leaves alone.
#[derive(Debug)]
struct HostNetwork;

impl Network for HostNetwork {}

struct Agent<W> {
    home: PathBuf,
    host: LocalHost,
    disks: Mutex<HashMap<PathBuf, Arc<dyn Volume>>>,
    processes: Mutex<HashMap<u64, Arc<dyn Process>>>,
    output: Mutex<W>,
}

/// Serves `requests` until EOF, keeping all files in `home`. Then kills its servers and unmounts its disks.
///
/// # Errors
/// When a request cannot be parsed, which is a bug, since the runner and the agent are the same program.
pub fn serve(home: &Path, requests: impl BufRead, output: impl Write + Send + 'static) -> anyhow::Result<()> {
    let agent = Arc::new(Agent {
        home: home.to_owned(),
        host: LocalHost::new(home.to_owned(), IpAddr::V4(Ipv4Addr::UNSPECIFIED), HostNetwork),
        disks: Mutex::default(),
        processes: Mutex::default(),
        output: Mutex::new(output),
    });

    for line in requests.lines() {
        // A read error means that the connection to the test runner is lost, so shut down.
        let Ok(line) = line else { break };
        let RequestEnvelope { id, request } = serde_json::from_str(&line).context("reading a request")?;
        // Start servers on this long-lived thread, because a server is killed when the thread that spawned it exits.
        // Handle every other request on its own thread, because it may block on a hung disk.
        if matches!(request, Request::Start { .. }) {
            agent.respond(id, agent.handle(request));
        } else {
            let agent = Arc::clone(&agent);
            std::thread::spawn(move || agent.respond(id, agent.handle(request)));
        }
    }

    agent.end();
    Ok(())
}

impl<W: Write + Send + 'static> Agent<W> {
    fn handle(self: &Arc<Self>, request: Request) -> anyhow::Result<Value> {
        Ok(match request {
            Request::Clock => to_value(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64())?,
            Request::Disk { name, medium } => {
                let disk = self.host.disk(&name, medium)?;
                let path = disk.path().to_owned();
                lock(&self.disks).insert(path.clone(), disk);
                to_value(path)?
            }
            Request::Write { name, text } => to_value(self.host.write(&name, &text)?)?,
            Request::Run(command) => {
                let output = self.host.run(command.into())?;
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                to_value(CommandOutput {
                    status: output.status.into_raw(),
                    stdout: text(&output.stdout),
                    stderr: text(&output.stderr),
                })?
            }
            Request::Start { process, command } => self.start(process, command)?,
            Request::Signal { process, signal } => {
                let signal = Signal::from_named_raw(signal).context("no such signal")?;
                let found = lock(&self.processes).get(&process).cloned();
                found.inspect(|process| process.signal(signal));
                Value::Null
            }
            Request::Usage(disk) => to_value(self.disk(&disk)?.usage()?)?,
            Request::Resize { disk, bytes } => to_value(self.disk(&disk)?.resize(bytes)?)?,
            Request::LimitFiles { disk, files } => to_value(self.disk(&disk)?.limit_files(files)?)?,
            Request::SetFaults { disk, rules } => to_value(self.disk(&disk)?.set_faults(rules)?)?,
            Request::FiredRules(disk) => to_value(self.disk(&disk)?.fired_rules())?,
            Request::LosePower(disk) => to_value(self.disk(&disk)?.lose_power()?)?,
            Request::Unmount(disk) => {
                let disk = lock(&self.disks).remove(&disk);
                drop(disk);
                Value::Null
            }
        })
    }

    /// Starts a server whose output goes to the runner.
    fn start(self: &Arc<Self>, key: u64, command: CommandLine) -> anyhow::Result<Value> {
        let pipe = self.home.join(format!("output-{key}"));
        mknodat(CWD, &pipe, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).context("making a pipe")?;
        // Open the FIFO for reading first, or opening it for writing would block.
        let reader = open(&pipe, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?;
        let process: Arc<dyn Process> = Arc::from(self.host.start(command.into(), &pipe)?);
        fcntl_setfl(&reader, OFlags::empty())?;
        fs::remove_file(&pipe)?;
        let id = process.id();
        lock(&self.processes).insert(key, Arc::clone(&process));
        let agent = Arc::clone(self);
        std::thread::spawn(move || agent.follow(key, process.as_ref(), reader.into()));
        Ok(to_value(id)?)
    }

    /// Forwards a server's output and exit status to the runner.
    fn follow(&self, key: u64, process: &dyn Process, mut output: File) {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = output.read(&mut buffer) {
            let text = String::from_utf8_lossy(buffer.get(..length).unwrap_or_default()).into_owned();
            self.send(&AgentMessage::Printed { process: key, text });
        }
        let status = loop {
            if let Some(status) = process.ended() {
                break status.into_raw();
            }
            std::thread::sleep(EXIT_POLL_INTERVAL);
        };
        lock(&self.processes).remove(&key);
        self.send(&AgentMessage::Ended { process: key, status });
    }

    fn disk(&self, path: &Path) -> anyhow::Result<Arc<dyn Volume>> {
        lock(&self.disks).get(path).cloned().with_context(|| format!("there is no disk {}", path.display()))
    }

    fn respond(&self, id: u64, answer: anyhow::Result<Value>) {
        self.send(&AgentMessage::Answer { id, answer: answer.map_err(|error| format!("{error:#}")) });
    }

    fn send(&self, message: &AgentMessage) {
        let Ok(mut line) = serde_json::to_vec(message) else { return };
        line.push(b'\n');
        let mut output = lock(&self.output);
        // Ignore write errors: if the runner is gone, the agent reads EOF on its input and exits.
        let _ = output.write_all(&line).and_then(|()| output.flush());
    }

    fn end(&self) {
        let processes: Vec<_> = lock(&self.processes).drain().collect();
        for (_, process) in processes {
            process.signal(Signal::KILL);
        }
        let disks: Vec<_> = lock(&self.disks).drain().collect();
        for (_, disk) in disks {
            // Clear the disk's fault rules, so that system calls blocked by an injected hang can return. Ignore the
            // error from a disk that is a plain directory, which does not support faults.
            let _ = disk.set_faults(Vec::new());
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
