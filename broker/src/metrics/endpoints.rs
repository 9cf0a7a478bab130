//! The metrics and health checks served over HTTP. Each component of a node adds its own when it starts.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::registry::Registry;

/// A health check. It returns an error with the reason if the node is unhealthy.
pub type Health = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;

/// A callback that lists problems which need an operator's attention but do not stop the node from serving
/// clients.
pub(crate) type Problems = Arc<dyn Fn() -> Vec<String> + Send + Sync>;

/// The metrics and the probes of one node.
pub(crate) struct Endpoints {
    registries: Mutex<Vec<Arc<Registry>>>,
    checks: Mutex<Checks>,
    /// Additional checks that fail `/health` but not `/health/ready`.
    problems: Mutex<Vec<Problems>>,
}

#[derive(Clone)]
struct Checks {
    health: Health,
    /// An additional check that must pass before the node is reported as ready.
    readiness: Option<Health>,
}

impl Endpoints {
    pub(crate) fn new() -> Arc<Self> {
        let checks = Checks { health: Arc::new(|| Err("starting".to_owned())), readiness: None };
        Arc::new(Self {
            registries: Mutex::default(),
            checks: Mutex::new(checks),
            problems: Mutex::default(),
        })
    }

    /// Adds a registry's metrics to `/metrics`.
    pub(crate) fn publish(&self, registry: impl Into<Arc<Registry>>) {
        self.registries.lock().push(registry.into());
    }

    /// Makes the probes fail, with the current start-up step as the reason.
    pub(crate) fn starting(&self, step: impl Fn() -> String + Send + Sync + 'static) {
        self.set_checks(Arc::new(move || Err(format!("starting: {}", step()))), None);
    }

    pub(crate) fn set_checks(&self, health: Health, readiness: Option<Health>) {
        *self.checks.lock() = Checks { health, readiness };
    }

    pub(crate) fn add_problems(&self, problems: Problems) {
        self.problems.lock().push(problems);
    }

    /// Collects the problems that the node's components report, without duplicates.
    pub(crate) fn problems(&self) -> BTreeSet<String> {
        let sources = self.problems.lock().clone();
        sources.iter().flat_map(|source| source()).collect()
    }

    pub(super) fn health(&self) -> Result<(), String> {
        let health = Arc::clone(&self.checks.lock().health);
        let failure = health().err();
        let problems = self.problems();
        let failure = failure.filter(|failure| !problems.contains(failure));
        let reasons: Vec<_> = failure.into_iter().chain(problems).collect();
        if reasons.is_empty() { Ok(()) } else { Err(reasons.join("; ")) }
    }

    pub(super) fn readiness(&self) -> Result<(), String> {
        let Checks { health, readiness } = self.checks.lock().clone();
        health().and_then(|()| readiness.map_or(Ok(()), |readiness| readiness()))
    }

    /// All metrics in the OpenMetrics text format.
    pub(super) fn scrape(&self) -> Result<String, fmt::Error> {
        let registries = self.registries.lock().clone();
        let mut text = String::new();
        registries.iter().try_for_each(|registry| encode_registry(&mut text, registry))?;
        encode_eof(&mut text).map(|()| text)
    }
}

impl fmt::Debug for Endpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoints").finish_non_exhaustive()
    }
}
