//! Fault injection.
//!
//! Every FUSE request goes through [`Faults::plan`] before it is served (see `fuse::Server`). Without rules,
//! that costs one atomic load. Otherwise the rules that match the [`Call`] form a [`Plan`], which
//! [runs](Plan::run) the operation: it may act before, after or instead of it, and may corrupt its data. A
//! plan that [can block](Plan::needs_thread) runs on its own thread, so that a hang affects only the calls
//! that hit it.
//!
//! - [`Rule`]: the [`Operation`]s, paths and conditions ([`Only`]) to match, and the [`Effect`] to inject.
//! - [`Faults`]: the installed rules and the [`Event`]s of their hits. Clones share them.
//!
//! To add an effect, add a variant to [`Effect`] and handle it in `Active::act` or [`Plan`]. To add a
//! condition, add a field to [`Only`] and evaluate it there.

mod active;
mod attribute_override;
mod condition;
mod effect;
mod errno;
mod event;
mod file;
mod impossible;
mod input;
mod operation;
mod outage;
mod path;
mod plan;
pub(crate) mod random;
mod rule;
mod rules;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};

use active::Active;
pub use attribute_override::AttributeOverride;
pub use condition::{Kind, Only, Subject};
pub use effect::{Aftermath, Corruption, Effect};
pub use errno::ErrorNumber;
pub use event::Event;
use event::Events;
pub use file::{FileError, read};
pub(crate) use input::{explain, parse_milliseconds};
pub use operation::Operation;
use outage::Outage;
pub(crate) use path::is_pattern;
pub use plan::{Caching, Call, Damaged, Plan};
pub use rule::{Rule, RuleError, When};
use rules::Rules;

#[expect(deprecated, reason = "keeps the released path")]
pub use crate::deprecated::Pretence;

/// A rule that is in effect.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct RuleStatus {
    /// The rule.
    pub rule: Rule,
    /// The number of times that the rule has fired.
    pub hits: u64,
}

/// The fault rules installed on a mount. Clones share the same rules.
#[derive(Debug, Clone, Default)]
pub struct Faults {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    seed: u64,
    /// Whether the volume tracks which changes are durable. Effects such as a power loss require this.
    has_record: bool,
    rules: RwLock<Rules>,
    in_force: AtomicBool,
    /// Whether a rule in effect has caused a power loss.
    has_outage: AtomicBool,
    /// Whether a simulated power loss rejects writes from every process, rather than only from the program that was
    /// using the mount.
    stays_off: AtomicBool,
    events: Arc<Events>,
    /// Serializes rule changes. Calls keep using the old rules until the new set is built.
    changing: Mutex<()>,
    changed: Mutex<Option<Box<Changed>>>,
    /// A callback run before a rule makes the disk full.
    before_full: Mutex<Option<Box<dyn Fn() + Send + Sync>>>,
}

/// A callback run after each rule change. Its argument is whether any rule injects stale data.
type Changed = dyn Fn(bool) + Send + Sync;

impl std::fmt::Debug for Shared {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Faults").field("rules", &self.rules).finish_non_exhaustive()
    }
}

impl Faults {
    /// Creates an empty rule set. `seed` determines all random choices. `has_record` says whether the volume
    /// tracks durability, which some effects require.
    pub fn new(seed: u64, has_record: bool) -> Self {
        Self { shared: Arc::new(Shared { seed, has_record, ..Shared::default() }) }
    }

    /// Makes a simulated power loss reject writes from every process until its rule is removed. By default, it
    /// only affects the program that was using the mount, and never the FUSE server's own process.
    pub fn stay_off(&self) {
        self.shared.stays_off.store(true, Ordering::Release);
    }

    /// Registers `root` as an absolute path of the mount, so that rules can refer to files by absolute paths below
    /// it.
    pub(crate) fn add_root(&self, root: PathBuf) {
        let changing = self.shared.changing.lock();
        self.shared.rules.write().roots.push(root);
        drop(changing);
        if self.in_force() {
            // Rebuild the rule set for the new root. This cannot fail, because the rules are already validated.
            let _ = self.change(|_| ());
        }
    }

    /// Adds a rule, replacing any with the same name. It applies from the next system call.
    pub fn add(&self, rule: Rule) -> Result<(), RuleError> {
        let active = self.activate(rule)?;
        self.change(|all| match all.iter_mut().find(|other| other.rule.name == active.rule.name) {
            Some(other) => *other = active,
            None => all.push(active),
        })
    }

    /// Replaces all rules. If any new rule is invalid, the old rules stay in effect. A rule that is in both sets
    /// keeps its call count, and the calls that it blocks stay blocked.
    pub fn replace(&self, rules: Vec<Rule>) -> Result<(), RuleError> {
        let before = self.shared.rules.read().all.clone();
        let same = |rule: &Rule| before.iter().find(|active| active.rule == *rule).cloned();
        let active = rules.into_iter().map(|rule| same(&rule).map_or_else(|| self.activate(rule), Ok));
        let active: Vec<_> = active.collect::<Result<_, _>>()?;
        self.change(|all| *all = active)
    }

    /// Removes a rule and resumes the calls that it was blocking. Returns false if no rule has this name.
    pub fn remove(&self, name: &str) -> bool {
        let is_there = self.shared.rules.read().all.iter().any(|active| active.rule.name == name);
        // `change` cannot fail here, because the remaining rules are already validated.
        is_there && self.change(|all| all.retain(|active| active.rule.name != name)).is_ok()
    }

    /// Removes all rules.
    pub fn clear(&self) {
        if self.in_force() {
            // `change` cannot fail here, because an empty rule set is always valid.
            let _ = self.change(Vec::clear);
        }
    }

    fn activate(&self, rule: Rule) -> Result<Arc<Active>, RuleError> {
        rule.check()?;
        if let Err(error) = rule.check_can_fire() {
            tracing::warn!("{error}");
        }
        if rule.effect.needs_durability_tracking() && !self.shared.has_record {
            return Err(RuleError::NoRecord(rule.name));
        }
        if rule.effect == Effect::Full
            && let Some(before_full) = &*self.shared.before_full.lock()
        {
            before_full();
        }
        Ok(Arc::new(Active::new(rule, self.shared.seed, self.shared.events.clone())?))
    }

    fn change(&self, change: impl FnOnce(&mut Vec<Arc<Active>>)) -> Result<(), RuleError> {
        let changing = self.shared.changing.lock();
        let mut all = self.shared.rules.read().all.clone();
        change(&mut all);
        let rules = Rules::new(all.clone(), self.shared.rules.read().roots.clone())?;
        let before = {
            let mut current = self.shared.rules.write();
            let has_outage = all.iter().any(|active| !active.outages.lock().is_empty());
            self.shared.has_outage.store(has_outage, Ordering::Release);
            std::mem::replace(&mut *current, rules)
        };
        self.shared.in_force.store(!all.is_empty(), Ordering::Release);
        let gone = before.all.iter().filter(|active| !all.iter().any(|other| Arc::ptr_eq(active, other)));
        gone.for_each(|active| active.release());
        drop(changing);
        // Evaluate `needs_stale_data` while holding the callback's lock, so that after concurrent rule changes the
        // last callback gets the latest value.
        if let Some(changed) = &*self.shared.changed.lock() {
            changed(self.needs_stale_data());
        }
        Ok(())
    }

    /// The rules in effect.
    pub fn list(&self) -> Vec<RuleStatus> {
        let rules = self.shared.rules.read();
        rules.all.iter().map(|active| RuleStatus { rule: active.rule.clone(), hits: active.hits() }).collect()
    }

    /// Returns the fault events with a sequence number above `last`, waiting up to `timeout` if there are none yet.
    /// Only recent events are retained.
    pub fn events_after(&self, last: u64, timeout: Duration) -> Vec<Event> {
        self.shared.events.after(last, timeout)
    }

    /// Waits until a rule has fired `hits` times. Returns false on timeout, or if there is no such rule.
    pub fn wait_for_hits(&self, name: &str, hits: u64, timeout: Duration) -> bool {
        let active = self.shared.rules.read().all.iter().find(|active| active.rule.name == name).cloned();
        active.is_some_and(|active| self.shared.events.wait_until(timeout, || active.hits() >= hits))
    }

    /// Whether any rule is in effect.
    pub fn in_force(&self) -> bool {
        self.shared.in_force.load(Ordering::Acquire)
    }

    /// Decides which faults to inject into a call, and what the kernel may cache for the call's path.
    pub fn plan(&self, call: &Call, subject: &dyn Subject) -> (Option<Plan>, Caching) {
        if !self.in_force() {
            return (None, Caching::Everything);
        }
        if self.has_no_power(call) {
            return (None, Caching::Nothing);
        }
        let rules = self.shared.rules.read();
        if !rules.may_affect(call) {
            return (None, Caching::Everything);
        }

        let paths: Vec<_> = std::iter::once(subject.path()).chain(subject.other_path()).collect();
        let at_path: Vec<_> = rules.at(&paths).collect();
        let matches_operation =
            |operation| at_path.iter().any(|active| active.rule.matches_operation(operation));
        let caching = match at_path.is_empty() {
            true => Caching::Everything,
            false if matches_operation(Operation::Read) || matches_operation(Operation::Write) => {
                Caching::Nothing
            }
            false => Caching::Data,
        };

        let try_hit = |active: &&Arc<Active>| {
            Some(((*active).clone(), active.try_hit(call, (&paths, &rules.roots), subject)?))
        };
        let mut hits: Vec<_> = at_path.iter().filter_map(try_hit).collect();
        if call.changes {
            let is_hit = |active: &Arc<Active>| hits.iter().any(|(hit, _)| Arc::ptr_eq(hit, active));
            let read_only = rules.read_only.iter().filter(|active| active.is_read_only() && !is_hit(active));
            let read_only: Vec<_> = read_only.map(|active| (active.clone(), 0)).collect();
            hits.extend(read_only);
        }

        let path = paths.into_iter().next().unwrap_or_default();
        ((!hits.is_empty()).then(|| Plan::new(hits, *call, path)), caching)
    }

    /// Builds a plan that injects `effects` into `call` without an installed rule. Used by `quotafs sweep`.
    pub(crate) fn plan_effects(&self, call: &Call, path: PathBuf, effects: Vec<(Effect, When)>) -> Plan {
        let rules = effects.into_iter().map(|(effect, when)| Rule { when, ..Rule::new("sweep", effect) });
        let hits = rules.filter_map(|rule| Active::new(rule, self.shared.seed, Arc::default()).ok());
        Plan::new(hits.map(|active| (Arc::new(active), 1)).collect(), *call, path)
    }

    /// Called just before a simulated power loss. Records which processes may no longer modify the disk.
    pub(crate) fn cut_power(&self, plan: &Plan, call: &Call) {
        let rules = self.shared.rules.read();
        for active in plan.power_loss_rules() {
            let outage = match self.shared.stays_off.load(Ordering::Acquire) {
                true => Outage::Everyone,
                // Look for open files only under the first root, which is the mount point.
                false => Outage::of_program(call.thread, rules.roots.get(..1).unwrap_or_default()),
            };
            active.outages.lock().push(outage);
        }
        self.shared.has_outage.store(true, Ordering::Release);
    }

    /// Whether an installed rule has triggered a simulated power loss, which blocks writes until the rule is removed.
    pub(crate) fn has_outage(&self) -> bool {
        self.shared.has_outage.load(Ordering::Acquire)
    }

    /// Whether the call must fail because it would modify or sync the disk, and its process is affected by a
    /// simulated power loss.
    pub(crate) fn has_no_power(&self, call: &Call) -> bool {
        let covers =
            |active: &Arc<Active>| active.outages.lock().iter().any(|outage| outage.covers(call.thread));
        self.shared.has_outage.load(Ordering::Acquire)
            && (call.changes || call.operation.is_sync())
            && self.shared.rules.read().all.iter().any(covers)
    }

    /// Whether `copy_file_range` must fall back to reads and writes, so that rules on those apply to it.
    pub fn splits_copies(&self) -> bool {
        self.in_force() && self.shared.rules.read().splits_copies
    }

    /// Calls `changed` now and after each rule change, so that the mount can invalidate the kernel's caches.
    pub(crate) fn on_change(&self, changed: impl Fn(bool) + Send + Sync + 'static) {
        let mut listener = self.shared.changed.lock();
        changed(self.needs_stale_data());
        *listener = Some(Box::new(changed));
    }

    /// Calls `callback` before each new rule that makes the disk full.
    pub(crate) fn before_full(&self, callback: impl Fn() + Send + Sync + 'static) {
        *self.shared.before_full.lock() = Some(Box::new(callback));
    }

    fn needs_stale_data(&self) -> bool {
        self.shared.rules.read().needs_stale_data
    }
}
