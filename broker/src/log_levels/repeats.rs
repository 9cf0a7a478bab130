//! Limits repeated log messages, and reports how many were suppressed.

use std::collections::HashMap;
use std::fmt::{self, Write as _};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

const WINDOW: Duration = Duration::from_secs(60);
/// The maximum number of identical log lines written per `WINDOW`.
const EQUAL_MAX: u64 = 10;
/// The maximum number of client-triggered log lines per `WINDOW` that share a message, whatever their field
/// values.
const FROM_CLIENTS_MAX: u64 = 100;
/// The maximum number of distinct lines tracked. Further lines are logged without rate limiting.
const TRACKED_MAX: usize = 4096;

/// The module whose messages are caused by clients.
const CLIENTS: &str = "broker::network";
/// The audit log's target. Its lines are never suppressed.
const AUDIT: &str = "security::audit";

static REPEATS: LazyLock<Mutex<Repeats>> = LazyLock::new(Mutex::default);

/// Counts how often a log message has occurred in the current rate-limiting window.
#[derive(Debug, PartialEq)]
struct Window {
    began: Instant,
    level: Level,
    written: u64,
    suppressed: u64,
}

type Windows = HashMap<String, Window>;

#[derive(Default)]
struct Repeats {
    /// Repeat counts, keyed by message and field values.
    lines: Windows,
    /// Counts of the lines that clients cause, keyed by message only.
    from_clients: Windows,
}

impl Repeats {
    fn admit(&mut self, line: Line, level: Level, is_from_client: bool, now: Instant) -> bool {
        // Each distinct line (message plus fields) gets an entry in `self.lines`. Once a client-triggered message is
        // over its own limit, it is suppressed anyway, so add no more entries for it: a client could otherwise fill
        // the table.
        let is_flood = is_from_client
            && self.from_clients.get(&line.message).is_some_and(|it| it.written >= FROM_CLIENTS_MAX);
        (is_flood
            || admit(&mut self.lines, format!("{}{}", line.message, line.fields), EQUAL_MAX, level, now))
            && (!is_from_client || admit(&mut self.from_clients, line.message, FROM_CLIENTS_MAX, level, now))
    }

    /// Removes the windows that are over at `now`, and returns those that suppressed something.
    fn expire(&mut self, now: Instant) -> Vec<(String, Window)> {
        let is_over = |_: &String, window: &mut Window| now.duration_since(window.began) >= WINDOW;
        let over = self.lines.extract_if(is_over).chain(self.from_clients.extract_if(is_over));
        over.filter(|(_, window)| window.suppressed > 0).collect()
    }
}

fn admit(windows: &mut Windows, key: String, limit: u64, level: Level, now: Instant) -> bool {
    if windows.len() >= TRACKED_MAX && !windows.contains_key(&key) {
        return true;
    }
    let window = windows.entry(key).or_insert(Window { began: now, level, written: 0, suppressed: 0 });
    let is_admitted = window.written < limit;
    *(if is_admitted { &mut window.written } else { &mut window.suppressed }) += 1;
    is_admitted
}

/// The formatted message and fields of a tracing event.
#[derive(Clone, Default)]
struct Line {
    message: String,
    fields: String,
}

// The results of `write!` are ignored below, because writing to a `String` cannot fail.
impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            // Compare peers without the port, which changes on every reconnect.
            "peer" => {
                let address = format!("{value:?}");
                write!(self.fields, " peer={}", address.rsplit_once(':').map_or(&*address, |(host, _)| host))
            }
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}

/// Drops the repeats of messages at INFO and above.
pub(super) struct RepeatFilter;

impl<S: Subscriber> Layer<S> for RepeatFilter {
    fn event_enabled(&self, event: &Event<'_>, _context: Context<'_, S>) -> bool {
        let level = *event.metadata().level();
        let target = event.metadata().target();
        if level > Level::INFO || [AUDIT, module_path!()].contains(&target) {
            return true;
        }
        let mut line = Line::default();
        event.record(&mut line);
        REPEATS.lock().admit(line, level, target.starts_with(CLIENTS), Instant::now())
    }
}

/// Starts the thread that periodically logs how many lines were suppressed.
pub(super) fn report_periodically() -> std::io::Result<()> {
    let run = || {
        loop {
            std::thread::sleep(Duration::from_secs(1));
            report(Instant::now());
        }
    };
    std::thread::Builder::new().name("log-repeats".to_owned()).spawn(run).map(drop)
}

/// Logs the counts of suppressed lines that have not been reported yet. Call this before the process exits.
pub(crate) fn report_suppressed() {
    report(Instant::now() + WINDOW);
}

fn report(now: Instant) {
    let over = REPEATS.lock().expire(now);
    for (line, Window { level, suppressed, .. }) in over {
        match level {
            Level::ERROR => tracing::error!(suppressed, "repeated: {line}"),
            Level::WARN => tracing::warn!(suppressed, "repeated: {line}"),
            _ => tracing::info!(suppressed, "repeated: {line}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(
        repeats: &mut Repeats,
        lines: impl Iterator<Item = usize>,
        is_client: bool,
        now: Instant,
    ) -> u64 {
        let line = |number| Line { message: "failed".to_owned(), fields: format!(" n={number}") };
        lines.map(|number| u64::from(repeats.admit(line(number), Level::WARN, is_client, now))).sum()
    }

    #[test]
    fn equal_lines_are_counted_and_written_again_in_the_next_window() {
        let mut repeats = Repeats::default();
        let began = Instant::now();
        assert_eq!(written(&mut repeats, [7; 500].into_iter(), false, began), EQUAL_MAX);
        assert_eq!(repeats.expire(began + WINDOW / 2), []);
        let window = Window { began, level: Level::WARN, written: EQUAL_MAX, suppressed: 490 };
        assert_eq!(repeats.expire(began + WINDOW), [("failed n=7".to_owned(), window)]);
        assert_eq!(written(&mut repeats, [7].into_iter(), false, began + WINDOW), 1);
    }

    #[test]
    fn different_lines_are_limited_only_if_clients_cause_them() {
        let mut repeats = Repeats::default();
        let now = Instant::now();
        assert_eq!(written(&mut repeats, 0..10_000, true, now), FROM_CLIENTS_MAX);
        assert_eq!(repeats.lines.len() as u64, FROM_CLIENTS_MAX);
        assert_eq!(written(&mut repeats, 0..10_000, false, now), 10_000);
        assert_eq!(repeats.lines.len(), TRACKED_MAX);
        assert_eq!(repeats.expire(now + WINDOW)[0].1.suppressed, 9900);
    }
}
