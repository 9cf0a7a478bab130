//! Detects fault injection rules that never matched a filesystem call, for example because of a mistyped path.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::bail;
use parking_lot::Mutex;
use quotafs::fault::Rule;

use crate::report::{Activity, Recorder};

/// The name prefix of the failed step that is recorded for a fault rule that never fired.
pub(crate) const RULE_CHECK: &str = "check fault rule ";

/// The fault rules of a cluster's disks. Those that never fired are reported when the last disk is dropped.
#[derive(Debug)]
pub(super) struct RuleLog {
    pub(super) injections: Mutex<Injections>,
    recorder: Arc<Recorder>,
}

impl RuleLog {
    pub(super) fn new(recorder: &Arc<Recorder>) -> Self {
        Self { injections: Mutex::default(), recorder: Arc::clone(recorder) }
    }
}

impl Drop for RuleLog {
    fn drop(&mut self) {
        // A rule that never fired is normally recorded as a failed step. If the scenario has already failed, only
        // print a warning, because the report takes the last failed step to be the cause of the failure.
        let has_failed = matches!(self.recorder.activity().0, Activity::Failed(_));
        for name in self.injections.get_mut().unfired() {
            if has_failed {
                self.recorder.say(&format!("  ! fault rule `{name}` never fired"));
            } else {
                let check = || bail!("it never fired, so it injected nothing");
                // Ignore the result: `attempt` has already printed and recorded the error.
                let _ = self.recorder.attempt(&format!("{RULE_CHECK}`{name}`"), check);
            }
        }
    }
}

/// Tracks one fault rule for as long as it is set on at least one filesystem.
#[derive(Debug)]
struct Injection {
    rule: Rule,
    filesystems: BTreeSet<PathBuf>,
    has_fired: bool,
}

/// Tracks whether each injected fault rule has fired. A rule that is set on several filesystems counts as fired once
/// it fires on any of them, because some filesystems may be idle.
#[derive(Debug, Default)]
pub(super) struct Injections(Vec<Injection>);

impl Injections {
    /// Records that `rules` have replaced the fault rules of `filesystem`.
    pub(super) fn set(&mut self, filesystem: &Path, rules: &[Rule]) {
        for injection in self.0.iter_mut().filter(|injection| !rules.contains(&injection.rule)) {
            injection.filesystems.remove(filesystem);
        }
        for rule in rules {
            match self.0.iter_mut().find(|found| found.rule == *rule && !found.filesystems.is_empty()) {
                Some(injection) => _ = injection.filesystems.insert(filesystem.into()),
                None => self.0.push(Injection {
                    rule: rule.clone(),
                    filesystems: [filesystem.into()].into(),
                    has_fired: false,
                }),
            }
        }
    }

    /// Records which fault rules have fired on `filesystem`. `has_fired` is called with each rule's name.
    pub(super) fn observe(&mut self, filesystem: &Path, has_fired: impl Fn(&str) -> bool) {
        for injection in self.0.iter_mut().filter(|injection| injection.filesystems.contains(filesystem)) {
            injection.has_fired |= has_fired(&injection.rule.name);
        }
    }

    fn unfired(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|injection| !injection.has_fired).map(|injection| injection.rule.name.as_str())
    }
}

#[cfg(test)]
mod tests {
    use quotafs::fault::Effect;

    use super::*;

    #[test]
    fn a_rule_must_fire_on_one_filesystem_each_time_that_it_is_set() {
        let idle = Path::new("idle");
        let busy = Path::new("busy");
        let rules = [Rule::new("hangs", Effect::Hang)];
        let mut injections = Injections::default();
        injections.set(idle, &rules);
        injections.set(busy, &rules);
        injections.observe(busy, |_| true);
        injections.set(idle, &[]);
        injections.set(busy, &[]);
        assert_eq!(injections.unfired().count(), 0);

        injections.set(idle, &rules);
        injections.observe(busy, |_| true);
        assert_eq!(injections.unfired().collect::<Vec<_>>(), ["hangs"]);
    }
}
