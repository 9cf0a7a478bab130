//! The runtime state of an installed fault rule.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use regex::Regex;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};

use super::event::{Event, Events};
use super::outage::Outage;
use super::{Call, Effect, ErrorNumber, Rule, RuleError, Subject, random};

#[derive(Debug)]
pub(super) struct Active {
    pub(super) rule: Rule,
    /// The seed for the rule's random choices.
    pub(super) seed: u64,
    path_regex: Option<Regex>,
    since: Instant,
    calls: AtomicU64,
    bytes: AtomicU64,
    taken: AtomicU64,
    hits: AtomicU64,
    is_read_only: AtomicBool,
    /// The processes affected by each power loss that this rule has triggered.
    pub(super) outages: Mutex<Vec<Outage>>,
    /// The time at which the most recently throttled call may complete. The next throttled call is scheduled after
    /// it.
    next: Mutex<Instant>,
    released: Mutex<bool>,
    release: Condvar,
    events: Arc<Events>,
}

impl Active {
    pub(super) fn new(rule: Rule, seed: u64, events: Arc<Events>) -> Result<Self, RuleError> {
        let now = Instant::now();
        Ok(Self {
            seed: random::seed_of(seed, &rule.name),
            path_regex: rule.regex()?,
            rule,
            since: now,
            calls: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            taken: AtomicU64::new(0),
            hits: AtomicU64::new(0),
            is_read_only: AtomicBool::new(false),
            outages: Mutex::default(),
            next: Mutex::new(now),
            released: Mutex::new(false),
            release: Condvar::new(),
            events,
        })
    }

    pub(super) fn hits(&self) -> u64 {
        self.hits.load(Ordering::Acquire)
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.is_read_only.load(Ordering::Acquire)
    }

    /// If the rule fires for this call, returns the number of the hit, starting at 1.
    pub(super) fn try_hit(
        &self,
        call: &Call,
        (paths, roots): (&[PathBuf], &[PathBuf]),
        subject: &dyn Subject,
    ) -> Option<u64> {
        let only = &self.rule.only;
        let age_ms = u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX);
        let is_found = |regex: &Regex| paths.iter().any(|path| is_match(regex, path, roots));
        // Exempt page cache I/O from injected short reads and writes, because the kernel treats a short read as EOF
        // and does not retry a short write.
        let is_exempt = matches!(self.rule.effect, Effect::ShortBytes(_)) && subject.is_paging();
        if !self.rule.matches_operation(call.operation)
            || is_exempt
            || !self.path_regex.as_ref().is_none_or(is_found)
            || !only.holds(call, subject, age_ms)
        {
            return None;
        }

        if self.bytes.fetch_add(call.length, Ordering::AcqRel) < only.after_bytes.unwrap_or(0) {
            return None;
        }
        if !only.is_due(self.calls.fetch_add(1, Ordering::AcqRel) + 1, self.seed) {
            return None;
        }

        let most = only.hits.unwrap_or(u64::MAX);
        let taken = self
            .taken
            .try_update(Ordering::AcqRel, Ordering::Acquire, |taken| (taken < most).then_some(taken + 1));
        taken.ok().map(|taken| taken + 1)
    }

    /// Wakes all calls that this rule is blocking or delaying.
    pub(super) fn release(&self) {
        *self.released.lock() = true;
        self.release.notify_all();
    }

    /// Counts a hit and logs its event.
    pub(super) fn record(&self, call: &Call, path: &Path) {
        self.hits.fetch_add(1, Ordering::AcqRel);
        self.events.add(|number, time_ms| Event {
            number,
            time_ms,
            rule: self.rule.name.clone(),
            operation: call.operation,
            path: path.to_owned(),
            offset: call.offset,
            length: call.length,
            effect: self.rule.effect.clone(),
        });
    }

    /// Applies the effects that do not alter data: errors, delays and kills.
    pub(super) fn act(&self, call: &Call, hit: u64) -> Result<(), Errno> {
        match &self.rule.effect {
            Effect::Errno(errno) => return Err(errno.0),
            Effect::Errnos(weights) => return Err(self.draw(weights.iter(), hit)),
            Effect::AnyErrno => {
                let all: Vec<_> = ErrorNumber::all_of(call.operation).collect();
                return Err(self.draw(all.iter().map(|errno| (errno, &1)), hit));
            }
            // Only fail the call here. The power loss itself is simulated by the code that runs the `Plan`.
            Effect::PowerLoss(_) => return Err(Errno::IO),
            Effect::Hang => self.release.wait_while(&mut self.released.lock(), |released| !*released),
            Effect::ReadOnly => {
                self.is_read_only.store(true, Ordering::Release);
                if call.changes {
                    return Err(Errno::ROFS);
                }
            }
            Effect::Kill => {
                if let Some(caller) = i32::try_from(call.thread).ok().and_then(Pid::from_raw) {
                    // Ignore errors: the calling process may already have exited.
                    let _ = kill_process(caller, Signal::KILL);
                }
                return Err(Errno::INTR);
            }
            Effect::BytesPerSecond(rate) => self.throttle(call.length as f64 / *rate as f64),
            Effect::OperationsPerSecond(rate) => self.throttle(1.0 / *rate as f64),
            _ => {
                if let Some(delay_ms) = self.delay_ms(hit) {
                    self.wait_until(
                        Instant::now() + Duration::from_secs_f64(delay_ms.clamp(0.0, 1e9) / 1000.0),
                    );
                }
            }
        }
        Ok(())
    }

    /// Picks a random error by weight.
    fn draw<'a>(&self, weights: impl Iterator<Item = (&'a ErrorNumber, &'a u32)> + Clone, hit: u64) -> Errno {
        let all: u64 = weights.clone().map(|(_, weight)| u64::from(*weight)).sum();
        let mut drawn = random::draw(self.seed, hit) % all.max(1);
        for (errno, weight) in weights {
            match drawn.checked_sub(u64::from(*weight)) {
                Some(left) => drawn = left,
                None => return errno.0,
            }
        }
        Errno::IO
    }

    fn delay_ms(&self, hit: u64) -> Option<f64> {
        // Draw two random numbers each time the rule fires, because the normal distribution needs both.
        let first = random::fraction(self.seed, 2 * hit);
        let second = random::fraction(self.seed, 2 * hit + 1);
        match self.rule.effect {
            Effect::DelayMs(delay_ms) => Some(delay_ms as f64),
            Effect::DelayUniformMs(least, most) => Some(least + first * (most - least)),
            // The Box-Muller transform.
            Effect::DelayNormalMs(mean, deviation) => {
                let radius = (-2.0 * (1.0 - first).ln()).sqrt();
                Some(mean + deviation * radius * (std::f64::consts::TAU * second).cos())
            }
            Effect::DelayParetoMs(least, shape) => Some(least / (1.0 - first).powf(1.0 / shape)),
            _ => None,
        }
    }

    fn throttle(&self, seconds: f64) {
        let turn = {
            let mut next = self.next.lock();
            *next = (*next).max(Instant::now()) + Duration::from_secs_f64(seconds.min(1e9));
            *next
        };
        self.wait_until(turn);
    }

    fn wait_until(&self, deadline: Instant) {
        let mut released = self.released.lock();
        while !*released && !self.release.wait_until(&mut released, deadline).timed_out() {}
    }
}

/// Matches `regex` against the path relative to the mount. A regex that starts with `^/` is also tried against
/// absolute paths.
fn is_match(regex: &Regex, path: &Path, roots: &[PathBuf]) -> bool {
    let is_match = |path: &Path| regex.is_match(&path.to_string_lossy());
    let mut roots = roots.iter().map(PathBuf::as_path).chain([Path::new("/")]);
    is_match(path) || regex.as_str().starts_with("^/") && roots.any(|root| is_match(&root.join(path)))
}
