//! Records the start and end times of node outages and disk faults for the test report.

use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::Signal;

use super::Node;
use crate::cluster::backend::Process;
use crate::report::{EventKind, EventLog, Recorder, Subject};

/// The polling interval for detecting unexpected process exits.
const EXIT_INTERVAL: Duration = Duration::from_millis(100);
const PAUSED: &str = "paused";

/// Records the events of these nodes and their disks from now on.
pub(super) fn attach<'a>(nodes: impl Iterator<Item = &'a Node>, recorder: &Arc<Recorder>) {
    for node in nodes {
        node.events.attach(recorder, Subject::Node(node.id));
        for disk in node.disks() {
            disk.events.attach(recorder, Subject::Disk(format!("{}/{}", node.id, disk.name)));
        }
    }
}

/// Records the outages and faults of one node or disk for the test report. Events are discarded until a recorder is
/// attached.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventSource(Arc<Mutex<Option<Destination>>>);

#[derive(Debug)]
struct Destination {
    recorder: Arc<Recorder>,
    subject: Subject,
}

impl EventSource {
    pub(super) fn attach(&self, recorder: &Arc<Recorder>, subject: Subject) {
        *self.0.lock() = Some(Destination { recorder: Arc::clone(recorder), subject });
    }

    fn update(&self, change: impl FnOnce(&mut EventLog, &Subject, f64)) {
        if let Some(Destination { recorder, subject }) = &*self.0.lock() {
            recorder.update_events(|log, now_s| change(log, subject, now_s));
        }
    }

    /// Records the start or end of the fault `name`. Idempotent.
    pub(crate) fn set(&self, name: &str, is_in_effect: bool) {
        self.update(|log, subject, now_s| {
            if is_in_effect {
                log.begin(subject, EventKind::Fault, name, now_s);
            } else {
                log.end(subject, |event| event.name == name, now_s);
            }
        });
    }

    /// Records a fault that has no duration, such as a power loss.
    pub(crate) fn instant(&self, name: &str) {
        self.update(|log, subject, now_s| {
            log.begin(subject, EventKind::Fault, name, now_s);
            log.end(subject, |event| event.name == name, now_s);
        });
    }

    /// Replaces the active faults whose names start with `prefix`. The new names are `prefix` followed by each of
    /// `suffixes`.
    pub(crate) fn replace(&self, prefix: &str, suffixes: impl IntoIterator<Item = String>) {
        let names: Vec<_> = suffixes.into_iter().map(|suffix| format!("{prefix}{suffix}")).collect();
        self.update(|log, subject, now_s| {
            log.end(subject, |event| event.name.starts_with(prefix) && !names.contains(&event.name), now_s);
            names.iter().for_each(|name| log.begin(subject, EventKind::Fault, name, now_s));
        });
    }

    /// Records that the node is up again, and wraps its new process so that the signals sent to it and its exit are
    /// recorded too.
    pub(super) fn watch(&self, process: Box<dyn Process>) -> Box<dyn Process> {
        self.update(|log, subject, now_s| log.end(subject, |event| event.kind.is_down(), now_s));

        let id = process.id();
        let state = ProcessState { process, events: self.clone(), is_stopping: false, is_down: false };
        let shared = Arc::new(Mutex::new(Some(state)));
        let polled = Arc::clone(&shared);
        std::thread::spawn(move || {
            while polled.lock().as_mut().is_some_and(|state| state.poll().is_none()) {
                std::thread::sleep(EXIT_INTERVAL);
            }
        });
        Box::new(WatchedProcess { id, shared })
    }

    fn begin_outage(&self, kind: EventKind, name: &str) {
        self.update(|log, subject, now_s| {
            log.end(subject, |event| event.kind.is_down() && event.name != name, now_s);
            log.begin(subject, kind, name, now_s);
        });
    }
}

#[derive(Debug)]
struct ProcessState {
    process: Box<dyn Process>,
    events: EventSource,
    /// Whether the process was sent SIGTERM.
    is_stopping: bool,
    /// Whether the process's exit has been recorded.
    is_down: bool,
}

impl ProcessState {
    fn poll(&mut self) -> Option<ExitStatus> {
        let status = self.process.ended()?;
        if self.is_stopping {
            self.record_end(EventKind::Outage, "stopped");
        } else {
            self.record_end(EventKind::Exit, &exit_name(status));
        }
        Some(status)
    }

    fn signal(&mut self, signal: Signal) {
        if self.poll().is_none() && !self.is_down {
            match signal {
                Signal::KILL => self.record_end(EventKind::Outage, "killed"),
                Signal::TERM => self.is_stopping = true,
                Signal::STOP => self.events.begin_outage(EventKind::Outage, PAUSED),
                Signal::CONT => self.events.set(PAUSED, false),
                _ => {}
            }
        }
        self.process.signal(signal);
    }

    fn record_end(&mut self, kind: EventKind, name: &str) {
        if !std::mem::replace(&mut self.is_down, true) {
            self.events.begin_outage(kind, name);
        }
    }
}

fn exit_name(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exited with code {code}"),
        (None, Some(signal)) => format!("exited on signal {signal}"),
        (None, None) => "exited".into(),
    }
}

#[derive(Debug)]
struct WatchedProcess {
    id: u32,
    shared: Arc<Mutex<Option<ProcessState>>>,
}

impl Process for WatchedProcess {
    fn id(&self) -> u32 {
        self.id
    }

    fn signal(&self, signal: Signal) {
        if let Some(state) = self.shared.lock().as_mut() {
            state.signal(signal);
        }
    }

    fn ended(&self) -> Option<ExitStatus> {
        self.shared.lock().as_mut()?.poll()
    }
}

impl Drop for WatchedProcess {
    fn drop(&mut self) {
        // Take the process out of the state shared with the polling thread and drop it here, so that it has exited by
        // the time this `drop` returns.
        let state = self.shared.lock().take();
        drop(state);
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::clients::workload::Clock;
    use crate::cluster::backend::{Backend as _, Loopback};
    use crate::report::ScenarioRecord;
    use crate::report::view::View;
    use crate::wait::{self, Probe, TIMEOUT};

    fn source() -> (EventSource, Arc<Recorder>) {
        let recorder = Arc::new(Recorder::new(Clock::start(), View::silent(), ScenarioRecord::default()));
        let source = EventSource::default();
        source.attach(&recorder, Subject::Node(1));
        (source, recorder)
    }

    /// The name of each event, and whether it has ended.
    fn events(recorder: &Recorder) -> Vec<(String, bool)> {
        recorder.events().into_iter().map(|event| (event.name, event.to_s.is_some())).collect()
    }

    #[test]
    fn each_outage_has_its_cause_and_ends_with_the_next_start() {
        let directory = tempfile::tempdir().unwrap();
        let host = Loopback.hosts(directory.path(), &[1]).unwrap().remove(0);
        let (source, recorder) = source();
        let start = |script: &str| {
            let mut command = Command::new("sh");
            command.args(["-c", script]);
            source.watch(host.start(command, &directory.path().join("log")).unwrap())
        };
        let wait_for_events = |count| {
            let has_all = || Ok(Probe::holds(recorder.events().len() == count, String::new));
            wait::until(TIMEOUT, has_all).unwrap();
        };

        let process = start("exec sleep 600");
        process.signal(Signal::STOP);
        process.signal(Signal::KILL);
        drop(process);
        let process = start("exec sleep 600");
        process.signal(Signal::TERM);
        wait_for_events(3);
        drop(process);
        let _process = start("exit 3");
        wait_for_events(4);

        let expected = [("paused", true), ("killed", true), ("stopped", true), ("exited with code 3", false)];
        assert_eq!(events(&recorder), expected.map(|(name, has_ended)| (name.to_owned(), has_ended)));
    }

    #[test]
    fn replacing_faults_keeps_those_that_stay() {
        let (source, recorder) = source();

        source.set("filled", true);
        source.replace("rule ", ["a".into(), "b".into()]);
        source.replace("rule ", ["b".into()]);

        let expected = [("filled", false), ("rule a", true), ("rule b", false)];
        assert_eq!(events(&recorder), expected.map(|(name, has_ended)| (name.to_owned(), has_ended)));
    }
}
