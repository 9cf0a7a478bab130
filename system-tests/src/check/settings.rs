//! The values that a topic's configs may have had, derived from the recorded admin requests.

use std::collections::BTreeMap;
use std::time::Instant;

use crate::clients::operator::{Change, Effect, Entry};

/// A topic config, and the sources of its default value.
pub(super) struct Property {
    key: &'static str,
    /// The broker properties that supply the default, in order of precedence, with unit conversion factors.
    broker_keys: &'static [(&'static str, i64)],
    default: &'static str,
}

pub(super) const CLEANUP_POLICY: Property =
    Property { key: "cleanup.policy", broker_keys: &[("log.cleanup.policy", 1)], default: "delete" };
pub(super) const RETENTION_BYTES: Property =
    Property { key: "retention.bytes", broker_keys: &[("log.retention.bytes", 1)], default: "-1" };
pub(super) const RETENTION_MS: Property = Property {
    key: "retention.ms",
    broker_keys: &[
        ("log.retention.ms", 1),
        ("log.retention.minutes", 60_000),
        ("log.retention.hours", 3_600_000),
    ],
    default: "604800000",
};
pub(super) const PRESSURE_RETENTION_MS: Property =
    Property { key: "disk.pressure.retention.ms", broker_keys: &[], default: "-1" };
pub(super) const DELETE_RETENTION_MS: Property = Property {
    key: "delete.retention.ms",
    broker_keys: &[("log.cleaner.delete.retention.ms", 1)],
    default: "86400000",
};

/// Looks up a property in one node's `server.properties`.
pub(crate) type NodeSettings<'a> = Box<dyn Fn(&str) -> Option<String> + 'a>;

/// A config value, and the time at which an acknowledged config change replaced it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Period {
    pub(super) value: String,
    pub(super) until: Option<Instant>,
}

impl Property {
    /// Every value that `topic` may have had since it was last created.
    pub(super) fn periods(&self, topic: &str, journal: &[Entry], nodes: &[NodeSettings<'_>]) -> Vec<Period> {
        let configured = |node: &NodeSettings<'_>| self.broker_value(node).unwrap_or(self.default.into());
        let mut defaults: Vec<_> = nodes.iter().map(configured).collect();
        let mut periods = in_force(&defaults);
        let mut exists = false;
        let mut is_overridden = false;

        for entry in journal {
            let is_confirmed = entry.effect == Effect::Confirmed;
            match &entry.change {
                Change::CreateTopic(name, configs) if name == topic && !exists => {
                    let own = configs.get(self.key);
                    periods = in_force(own.map_or(&defaults, std::slice::from_ref));
                    is_overridden = own.is_some();
                    exists = true;
                }
                Change::DeleteTopic(name) if name == topic => exists = false,
                Change::ConfigureTopic(name, configs) if name == topic => {
                    let Some(value) = configs.get(self.key) else { continue };
                    change(&mut periods, value, is_confirmed.then_some(entry.at));
                    is_overridden |= is_confirmed;
                }
                Change::ConfigureBrokers(node, configs) => {
                    let Some(value) = self.dynamic_value(configs) else { continue };
                    let replaces = is_confirmed && node.is_none();
                    if !is_overridden {
                        change(&mut periods, &value, replaces.then_some(entry.at));
                    }
                    if replaces {
                        defaults.clear();
                    }
                    defaults.push(value);
                }
                _ => {}
            }
        }
        periods
    }

    fn dynamic_value(&self, configs: &BTreeMap<String, String>) -> Option<String> {
        self.broker_value(|key| configs.get(key).cloned())
    }

    fn broker_value(&self, setting: impl Fn(&str) -> Option<String>) -> Option<String> {
        self.broker_keys.iter().find_map(|(key, factor)| {
            let value = setting(key)?;
            Some(
                value
                    .trim()
                    .parse::<i64>()
                    .map_or(value, |number| number.saturating_mul(*factor).to_string()),
            )
        })
    }
}

fn in_force(values: &[String]) -> Vec<Period> {
    values.iter().map(|value| Period { value: value.clone(), until: None }).collect()
}

/// Records that a config changed to `value`. If the change was acknowledged, `replaced_at` is set and marks when the
/// earlier values stopped applying. Otherwise they may still apply.
fn change(periods: &mut Vec<Period>, value: &str, replaced_at: Option<Instant>) {
    for period in periods.iter_mut() {
        period.until = period.until.or(replaced_at);
    }
    periods.push(Period { value: value.into(), until: None });
}
