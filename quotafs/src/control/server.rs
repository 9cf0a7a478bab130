//! Answering on a mount's socket.

use std::convert::Infallible;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::net::{Shutdown, shutdown};
use serde::Serialize;
use serde_json::Value;

use super::{Answer, FurtherRequest, Request, with_short_path};
use crate::Mount;
use crate::fault::{Faults, Rule, explain};
use crate::fuse::Kernel;
use crate::trace::Trace;
use crate::volume::{Status, Volume};

/// The longest line that is taken for a request.
const REQUEST_BYTES_MAX: u64 = 1 << 20;

/// The time that clients have to read their last responses at unmount.
const LAST_ANSWERS: Duration = Duration::from_secs(1);

/// The backoff when there is no descriptor for another connection.
const RETRY: Duration = Duration::from_millis(100);

/// Someone wants the mount to end.
#[derive(Debug)]
pub struct Stop {
    /// Even if it is in use.
    pub force: bool,
    /// Where to say how it went; if it went well, the mount is gone.
    pub done: Sender<Result<(), String>>,
}

/// A mount's socket; closed and removed on drop.
#[derive(Debug)]
pub struct Server {
    /// Until it is removed; then another mount can have it.
    path: Option<PathBuf>,
    shared: Arc<Shared>,
    listening: Option<JoinHandle<()>>,
    /// Closed once nobody is answered any more.
    answering: Mutex<Receiver<Infallible>>,
}

#[derive(Debug)]
struct Shared {
    listener: UnixListener,
    volume: Arc<Volume>,
    faults: Faults,
    kernel: Kernel,
    stop: Mutex<Sender<Stop>>,
    rate: Mutex<(Instant, u64)>,
    connections: Mutex<Vec<(UnixStream, JoinHandle<()>)>>,
}

impl Server {
    /// Listen at `path`. `stop` receives unmount requests.
    pub fn start(path: &Path, mount: &Mount, stop: Sender<Stop>) -> io::Result<Self> {
        let path = std::path::absolute(path)?;
        let listener = with_short_path(&path, |path| {
            if UnixStream::connect(path).is_ok() {
                return Err(io::ErrorKind::AddrInUse.into());
            }
            match std::fs::remove_file(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            let listener = UnixListener::bind(path)?;
            std::fs::set_permissions(path, PermissionsExt::from_mode(0o600))?;
            Ok(listener)
        })?;
        let rate = Mutex::new((Instant::now(), 0));
        let stop = Mutex::new(stop);
        let connections = Mutex::default();
        let volume = mount.volume().clone();
        let faults = mount.faults().clone();
        let kernel = mount.kernel().clone();
        let shared = Arc::new(Shared { listener, volume, faults, kernel, stop, rate, connections });
        let (alive, answering) = channel();
        let listening = {
            let shared = shared.clone();
            let listen = move || shared.listen(&alive);
            std::thread::Builder::new().name("quotafs-control".to_owned()).spawn(listen)?
        };
        Ok(Self { path: Some(path), shared, listening: Some(listening), answering: Mutex::new(answering) })
    }

    /// Take the socket away; connections that are there continue.
    pub fn remove_socket(&mut self) {
        if let Some(path) = self.path.take() {
            // Somebody may have cleaned up.
            let _ = std::fs::remove_file(path);
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.remove_socket();
        // Shutting a listening socket down wakes the thread that accepts.
        let _ = shutdown(&self.shared.listener, Shutdown::Both);
        if self.listening.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread of the control socket panicked");
        }
        let connections = std::mem::take(&mut *self.shared.connections.lock());
        let close = |how| connections.iter().for_each(|(stream, _)| drop(stream.shutdown(how)));
        close(std::net::Shutdown::Read);
        // The client that requested the unmount gets its response, but one that does not read must not delay
        // it.
        let _ = self.answering.get_mut().recv_timeout(LAST_ANSWERS);
        close(std::net::Shutdown::Both);
    }
}

impl Shared {
    fn listen(self: &Arc<Self>, alive: &Sender<Infallible>) {
        loop {
            let stream = match self.listener.accept() {
                Ok((stream, _)) => stream,
                // The response of a socket that was shut down.
                Err(error) if error.raw_os_error() == Some(libc::EINVAL) => return,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection to the control socket");
                    std::thread::sleep(RETRY);
                    continue;
                }
            };
            let shared = self.clone();
            let alive = alive.clone();
            let handle = stream.try_clone();
            let answer = move || {
                // A client that goes away has ended its connection.
                let _ = shared.answer(stream);
                drop(alive);
            };
            let answering = std::thread::Builder::new().name("quotafs-client".to_owned()).spawn(answer);
            if let (Ok(handle), Ok(thread)) = (handle, answering) {
                let mut connections = self.connections.lock();
                connections.retain(|(_, thread)| !thread.is_finished());
                connections.push((handle, thread));
            }
        }
    }

    fn answer(&self, stream: UnixStream) -> io::Result<()> {
        let mut stream = BufReader::new(stream);
        let mut trace = None;
        loop {
            let mut line = Vec::new();
            if stream.by_ref().take(REQUEST_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
                return Ok(());
            }
            let answer = match self.respond(&line, &mut trace) {
                Ok(value) => Answer::Ok(value),
                Err(reason) => Answer::Error(reason),
            };
            let mut answer = serde_json::to_vec(&answer)?;
            answer.push(b'\n');
            stream.get_mut().write_all(&answer)?;
        }
    }

    fn respond(&self, line: &[u8], trace: &mut Option<Trace>) -> Result<Value, String> {
        let invalid = |error: serde_json::Error| format!("no request: {}", explain(&error.to_string()));
        let request: Value = serde_json::from_slice(line).map_err(invalid)?;
        match request.get("command").and_then(Value::as_str) {
            Some("sync" | "trace") => {}
            Some(_) => return self.carry_out(serde_json::from_slice(line).map_err(invalid)?),
            None => return Err(r#"no request: expected an object such as {"command": "status"}"#.to_owned()),
        }
        match serde_json::from_value(request).map_err(invalid)? {
            FurtherRequest::Sync => json(self.kernel.sync()),
            FurtherRequest::Trace { wait_ms } => {
                let trace = trace.get_or_insert_with(|| self.kernel.trace());
                json(Ok::<_, String>(trace.read(Duration::from_millis(wait_ms))))
            }
        }
    }

    fn carry_out(&self, request: Request) -> Result<Value, String> {
        match request {
            Request::Status => json(self.status()),
            Request::Limits { path } if path.as_os_str().is_empty() => {
                json(Ok::<_, String>(self.volume.limits()))
            }
            Request::Limits { path } => json(self.volume.directory_limits(&path)),
            Request::SetLimits { path, limits } if path.as_os_str().is_empty() => {
                json(self.volume.set_limits(limits.unwrap_or_default()))
            }
            Request::SetLimits { path, limits } => json(self.volume.set_directory_limits(&path, limits)),
            Request::Verify => json(self.volume.verify()),
            Request::AddFault { rule } => json(rule.check_to_load().and_then(|()| self.faults.add(*rule))),
            Request::ReplaceFaults { rules } => {
                json(rules.iter().try_for_each(Rule::check_to_load).and_then(|()| self.faults.replace(rules)))
            }
            Request::RemoveFault { name } if self.faults.remove(&name) => Ok(Value::Null),
            Request::RemoveFault { name } => Err(format!("there is no fault `{name}`")),
            Request::ClearFaults => {
                self.faults.clear();
                Ok(Value::Null)
            }
            Request::ListFaults => json(Ok::<_, String>(self.faults.list())),
            Request::Events { after, wait_ms } => {
                json(Ok::<_, String>(self.faults.events_after(after, Duration::from_millis(wait_ms))))
            }
            Request::Crash { survives, dry_run: true } => json(self.volume.predict_crash(survives)),
            Request::Crash { survives, .. } => json(self.kernel.crash(survives)),
            Request::Unmount { force } => {
                let (done, answer) = channel();
                self.stop
                    .lock()
                    .send(Stop { force, done })
                    .map_err(|_| "it is being unmounted".to_owned())?;
                json(answer.recv().unwrap_or_else(|_| Err("it is being unmounted".to_owned())))
            }
        }
    }

    /// The rate is that since the status before, or since the start.
    fn status(&self) -> rustix::io::Result<Status> {
        let mut status = self.volume.status()?;
        let mut rate = self.rate.lock();
        let now = Instant::now();
        let seconds = now.duration_since(rate.0).as_secs_f64().max(0.001);
        status.operations_per_second = (status.operations - rate.1) as f64 / seconds;
        *rate = (now, status.operations);
        Ok(status)
    }
}

fn json<T: Serialize, E: std::fmt::Display>(result: Result<T, E>) -> Result<Value, String> {
    let value = result.map_err(|error| error.to_string())?;
    serde_json::to_value(value).map_err(|error| error.to_string())
}
