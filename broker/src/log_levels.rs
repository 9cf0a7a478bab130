//! Sets up the process's diagnostic logging. Log levels can be changed at runtime with
//! `kafka-configs --entity-type broker-loggers`.

mod escaping;
mod repeats;

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::sync::OnceLock;

use parking_lot::Mutex;
use tracing::Level;
use tracing::level_filters::LevelFilter;
use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Registry, reload};

pub(crate) use escaping::printable_json;
use escaping::{JsonLines, TextFields};
pub(crate) use repeats::report_suppressed;

/// The root logger, whose level applies to loggers without their own, as in Log4j.
const ROOT: &str = "root";
/// The top-level loggers, each named after one of the project's crates.
const LOGGERS: [&str; 6] = ["broker", "coordinator", "metadata", "security", "storage", "wire"];
/// The openraft logger. It is off unless it is set explicitly or the root level is DEBUG or TRACE, because it logs
/// every failed RPC as an error, even during start-up. The controller logs real failures itself.
const OPENRAFT: &str = "openraft";

/// An invalid log level change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogLevelError {
    /// There is no such logger.
    #[error(
        "`{0}` is not a logger: use root, broker, coordinator, metadata, security, storage, wire, openraft, or \
         a module in them"
    )]
    Logger(String),
    /// There is no such level.
    #[error("`{0}` is not a log level: use OFF, ERROR, WARN, INFO, DEBUG or TRACE")]
    Level(String),
}

struct Log {
    levels: Mutex<BTreeMap<String, LevelFilter>>,
    filter: reload::Handle<Targets, Registry>,
}

static LOG: OnceLock<Log> = OnceLock::new();

/// The maximum number of queued log lines. Further lines are dropped, so that the node does not block if standard
/// error stalls, for example after Ctrl-S in a terminal.
const LINES_MAX: usize = 16_384;

/// Starts logging to standard error at `level`, as JSON lines if `json` is set. Dropping the guard flushes
/// the queued lines.
pub fn start(level: Level, json: bool) -> WorkerGuard {
    let levels = BTreeMap::from([(ROOT.to_owned(), LevelFilter::from_level(level))]);
    let (filter, handle) = reload::Layer::new(targets(&levels));
    let (writer, guard) =
        NonBlockingBuilder::default().buffered_lines_limit(LINES_MAX).finish(std::io::stderr());
    let lines = tracing_subscriber::fmt::layer();
    let registry = tracing_subscriber::registry().with(filter).with(repeats::RepeatFilter);
    let started = if json {
        registry
            .with(lines.json().flatten_event(true).with_writer(move || JsonLines(writer.clone())))
            .try_init()
    } else {
        let lines = lines.with_ansi(std::io::stderr().is_terminal()).with_target(false);
        registry.with(lines.fmt_fields(TextFields).with_writer(writer)).try_init()
    };
    // Skip the remaining setup if another subscriber was already installed, as happens in tests.
    if started.is_ok() {
        let _ = LOG.set(Log { levels: Mutex::new(levels), filter: handle });
        if let Err(error) = repeats::report_periodically() {
            tracing::warn!(%error, "cannot start the thread that reports repeated messages");
        }
    }
    guard
}

/// Every logger with its level in effect.
#[must_use]
pub fn current() -> Vec<(String, String)> {
    let Some(log) = LOG.get() else { return Vec::new() };
    let levels = log.levels.lock();
    let root = levels.get(ROOT).copied().unwrap_or(LevelFilter::OFF);
    let mut all: BTreeMap<String, LevelFilter> =
        LOGGERS.iter().map(|name| ((*name).to_owned(), root)).collect();
    all.extend(levels.iter().map(|(name, level)| (name.clone(), *level)));
    all.into_iter().map(|(name, level)| (name, level.to_string().to_uppercase())).collect()
}

/// Changes the levels of the given loggers atomically. A level of `None` makes a logger inherit its parent's level.
///
/// # Errors
/// When one of the loggers or levels does not exist.
pub fn change(changes: &[(&str, Option<&str>)], validate_only: bool) -> Result<(), LogLevelError> {
    let Some(log) = LOG.get() else { return Ok(()) };
    let mut levels = log.levels.lock();
    let changed = changed(levels.clone(), changes)?;
    if !validate_only {
        // Ignore the error: reloading fails only at process exit, when the subscriber is gone.
        let _ = log.filter.reload(targets(&changed));
        *levels = changed;
    }
    Ok(())
}

fn changed(
    mut levels: BTreeMap<String, LevelFilter>,
    changes: &[(&str, Option<&str>)],
) -> Result<BTreeMap<String, LevelFilter>, LogLevelError> {
    for (name, level) in changes {
        let part = name.split("::").next().unwrap_or_default();
        if *name != ROOT && part != OPENRAFT && !LOGGERS.contains(&part) {
            return Err(LogLevelError::Logger((*name).to_owned()));
        }
        match level {
            Some(level) => {
                let level = level.parse().map_err(|_| LogLevelError::Level((*level).to_owned()))?;
                levels.insert((*name).to_owned(), level);
            }
            None if *name == ROOT => drop(levels.insert(ROOT.to_owned(), LevelFilter::INFO)),
            None => drop(levels.remove(*name)),
        }
    }
    Ok(levels)
}

fn targets(levels: &BTreeMap<String, LevelFilter>) -> Targets {
    let root = levels.get(ROOT).copied().unwrap_or(LevelFilter::INFO);
    // Limit dependencies to WARN when the root level is INFO, because their INFO messages are of no use to
    // operators.
    let others = if root == LevelFilter::INFO { LevelFilter::WARN } else { root };
    let own = levels.iter().filter(|(name, _)| *name != ROOT);
    Targets::new()
        .with_default(others)
        .with_target(OPENRAFT, if root > LevelFilter::INFO { root } else { LevelFilter::OFF })
        .with_targets(LOGGERS.map(|name| (name, root)))
        .with_targets(own.map(|(name, level)| (name.clone(), *level)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_change_all_or_none() {
        let levels = BTreeMap::from([(ROOT.to_owned(), LevelFilter::INFO)]);
        let debug = changed(levels.clone(), &[("storage", Some("DEBUG"))]).unwrap();
        assert_eq!(debug["storage"], LevelFilter::DEBUG);
        assert_eq!(changed(debug, &[("storage", None)]), Ok(levels.clone()));
        assert!(
            changed(levels.clone(), &[("broker::server", Some("trace")), ("kafka", Some("INFO"))]).is_err()
        );
        assert_eq!(changed(levels, &[("root", Some("LOUD"))]), Err(LogLevelError::Level("LOUD".to_owned())));
    }
}
