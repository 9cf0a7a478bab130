//! Server of a mount's control socket.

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

use super::{InternalRequest, Request, Response, with_short_path};
use crate::Mount;
use crate::fault::{Faults, Rule, explain};
use crate::fuse::Kernel;
use crate::trace::Trace;
use crate::volume::{Status, Volume};

/// The maximum length of a request line.
const REQUEST_BYTES_MAX: u64 = 1 << 20;

/// The time that clients have to read their last responses at unmount.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The backoff after `accept` fails, for example because the process is out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A request to unmount.
#[derive(Debug)]
pub struct Stop {
    /// Unmount even if the mount is busy.
    pub force: bool,
    /// Receives the result. `Ok` means that the unmount is complete.
    pub done: Sender<Result<(), String>>,
}

/// A mount's socket; closed and removed on drop.
#[derive(Debug)]
pub struct Server {
    /// The path of the socket file. It is set to `None` once the file is removed, so that a socket that another mount
    /// later creates at the same path is not removed too.
    path: Option<PathBuf>,
    shared: Arc<Shared>,
    listening: Option<JoinHandle<()>>,
    /// A channel used to wait for the connection threads. Each holds a sender, so the channel disconnects when the
    /// last thread has exited.
    drained: Mutex<Receiver<Infallible>>,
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

        let (alive, drained) = channel();
        let listening = {
            let shared = shared.clone();
            let listen = move || shared.listen(&alive);
            std::thread::Builder::new().name("quotafs-control".to_owned()).spawn(listen)?
        };
        Ok(Self { path: Some(path), shared, listening: Some(listening), drained: Mutex::new(drained) })
    }

    /// Unlinks the socket file. Existing connections stay open.
    pub fn remove_socket(&mut self) {
        if let Some(path) = self.path.take() {
            // Ignore the error: the file may already have been removed.
            let _ = std::fs::remove_file(path);
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.remove_socket();
        // Shut down the listening socket to wake the thread that is blocked in `accept`.
        let _ = shutdown(&self.shared.listener, Shutdown::Both);
        if self.listening.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread of the control socket panicked");
        }
        let connections = std::mem::take(&mut *self.shared.connections.lock());
        let close = |how| connections.iter().for_each(|(stream, _)| drop(stream.shutdown(how)));
        close(std::net::Shutdown::Read);
        // Wait for the unmount response to be sent. The timeout keeps a client that is not reading from blocking
        // shutdown.
        let _ = self.drained.get_mut().recv_timeout(DRAIN_TIMEOUT);
        close(std::net::Shutdown::Both);
    }
}

impl Shared {
    fn listen(self: &Arc<Self>, alive: &Sender<Infallible>) {
        loop {
            let stream = match self.listener.accept() {
                Ok((stream, _)) => stream,
                // Stop listening: `accept` returns `EINVAL` once the socket is shut down.
                Err(error) if error.raw_os_error() == Some(libc::EINVAL) => return,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection to the control socket");
                    std::thread::sleep(ACCEPT_BACKOFF);
                    continue;
                }
            };

            let shared = self.clone();
            let alive = alive.clone();
            let handle = stream.try_clone();
            let serve = move || {
                // Ignore an error, because it only means that the client has disconnected.
                let _ = shared.serve_connection(stream);
                drop(alive);
            };
            let spawned = std::thread::Builder::new().name("quotafs-client".to_owned()).spawn(serve);
            if let (Ok(handle), Ok(thread)) = (handle, spawned) {
                let mut connections = self.connections.lock();
                connections.retain(|(_, thread)| !thread.is_finished());
                connections.push((handle, thread));
            }
        }
    }

    fn serve_connection(&self, stream: UnixStream) -> io::Result<()> {
        let mut stream = BufReader::new(stream);
        let mut trace = None;
        loop {
            let mut line = Vec::new();
            if stream.by_ref().take(REQUEST_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
                return Ok(());
            }
            let response = match self.respond(&line, &mut trace) {
                Ok(value) => Response::Ok(value),
                Err(reason) => Response::Error(reason),
            };
            let mut response = serde_json::to_vec(&response)?;
            response.push(b'\n');
            stream.get_mut().write_all(&response)?;
        }
    }

    fn respond(&self, line: &[u8], trace: &mut Option<Trace>) -> Result<Value, String> {
        let invalid = |error: serde_json::Error| format!("no request: {}", explain(&error.to_string()));
        let request: Value = serde_json::from_slice(line).map_err(invalid)?;
        match request.get("command").and_then(Value::as_str) {
            Some("sync" | "trace") => {}
            Some(_) => return self.dispatch(serde_json::from_slice(line).map_err(invalid)?),
            None => return Err(r#"no request: expected an object such as {"command": "status"}"#.to_owned()),
        }
        match serde_json::from_value(request).map_err(invalid)? {
            InternalRequest::Sync => json(self.kernel.sync()),
            InternalRequest::Trace { wait_ms } => {
                let trace = trace.get_or_insert_with(|| self.kernel.trace());
                json(Ok::<_, String>(trace.read(Duration::from_millis(wait_ms))))
            }
        }
    }

    fn dispatch(&self, request: Request) -> Result<Value, String> {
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
            Request::Crash { survives, dry_run: true } => {
                self.kernel.collect_stores(None);
                json(self.volume.predict_crash(survives))
            }
            Request::Crash { survives, .. } => json(self.kernel.crash(survives)),
            Request::Unmount { force } => {
                let (done, response) = channel();
                self.stop
                    .lock()
                    .send(Stop { force, done })
                    .map_err(|_| "it is being unmounted".to_owned())?;
                json(response.recv().unwrap_or_else(|_| Err("it is being unmounted".to_owned())))
            }
        }
    }

    /// Returns the mount's status. The operation rate covers the time since the previous status request, or since
    /// the mount.
    fn status(&self) -> rustix::io::Result<Status> {
        let mut status = self.volume.status()?;
        let mut rate = self.rate.lock();
        let now = Instant::now();
        let seconds = now.duration_since(rate.0).as_secs_f64().max(0.001);
        status.operations_per_second = status.operations.saturating_sub(rate.1) as f64 / seconds;
        *rate = (now, status.operations);
        Ok(status)
    }
}

fn json<T: Serialize, E: std::fmt::Display>(result: Result<T, E>) -> Result<Value, String> {
    let value = result.map_err(|error| error.to_string())?;
    serde_json::to_value(value).map_err(|error| error.to_string())
}
