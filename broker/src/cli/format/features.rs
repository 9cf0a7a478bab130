//! The feature levels of a new cluster, from `--release-version` and `--feature`.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use metadata::{KRAFT_VERSION, METADATA_VERSION, SUPPORTED_FEATURES};
use wire::records::metadata::FeatureLevelRecord;

/// Kafka's names of the levels of `metadata.version`, from level 1.
const RELEASES: [&str; 33] = [
    "3.0-IV1", "3.1-IV0", "3.2-IV0", "3.3-IV0", "3.3-IV1", "3.3-IV2", "3.3-IV3", "3.4-IV0", "3.5-IV0",
    "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0", "3.7-IV1", "3.7-IV2", "3.7-IV3",
    "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0", "4.1-IV1",
    "4.2-IV0", "4.2-IV1", "4.3-IV0", "4.4-IV0", "4.4-IV1", "4.4-IV2",
];

/// The default feature levels. Each row has a feature, a level, and the first `metadata.version` at which that level
/// is the default. Later rows override earlier ones.
const DEFAULTS: [(&str, i16, i16); 6] = [
    ("group.version", 1, 22),
    ("transaction.version", 2, 24),
    (ELR_VERSION, 1, 26),
    ("share.version", 1, 28),
    ("streams.version", 1, 29),
    ("share.version", 2, 31),
];
const ELR_VERSION: &str = "eligible.leader.replicas.version";
/// The first `metadata.version` whose records have eligible leader replicas.
const ELR_RECORDS: i16 = 23;

#[derive(Debug, Args)]
pub(super) struct Features {
    /// Give a new cluster the feature levels of this Kafka release, such as 4.1 or 4.1-IV1. The default is the
    /// latest.
    #[arg(short, long, value_name = "VERSION", value_parser = release)]
    release_version: Option<i16>,
    /// Give a new cluster this level of one feature; repeat it for more.
    #[arg(short, long, value_name = "NAME=LEVEL", value_parser = feature)]
    feature: Vec<(&'static str, i16)>,
}

impl Features {
    /// The level of every feature, or nothing if no flag is given.
    pub(super) fn levels(&self, has_dynamic_quorum: bool) -> anyhow::Result<Vec<FeatureLevelRecord>> {
        if self.release_version.is_none() && self.feature.is_empty() {
            return Ok(Vec::new());
        }
        let mut levels = BTreeMap::new();
        for (name, level) in &self.feature {
            ensure!(levels.insert(*name, *level).is_none(), "--feature has {name} twice");
        }
        if let Some(level) = self.release_version {
            let is_new = levels.insert(METADATA_VERSION, level).is_none();
            ensure!(is_new, "--release-version sets {METADATA_VERSION}, so --feature must not");
        }
        match levels.remove(KRAFT_VERSION) {
            Some(0) if has_dynamic_quorum => bail!("{KRAFT_VERSION}=0 needs controller.quorum.voters"),
            Some(2..) => bail!("{KRAFT_VERSION} must be 0 or 1"),
            _ => {}
        }
        let mut records = Vec::new();
        let version = levels.get(METADATA_VERSION).copied();
        for (name, supported) in SUPPORTED_FEATURES.iter().filter(|(name, _)| *name != KRAFT_VERSION) {
            let default = || version.map_or(*supported.end(), |version| default_level(name, version));
            let level = levels.get(name).copied().unwrap_or_else(default);
            let [given, lowest, highest] =
                [level, *supported.start(), *supported.end()].map(|it| show(name, it));
            ensure!(supported.contains(&level), "{name} must be from {lowest} to {highest}, and is {given}");
            let lacks_records =
                *name == ELR_VERSION && level > 0 && version.is_some_and(|it| it < ELR_RECORDS);
            ensure!(
                !lacks_records,
                "{name} needs {METADATA_VERSION} {}",
                show(METADATA_VERSION, ELR_RECORDS)
            );
            records.push(FeatureLevelRecord { name: (*name).to_owned(), feature_level: level });
        }
        Ok(records)
    }
}

fn default_level(feature: &str, version: i16) -> i16 {
    let row = DEFAULTS.iter().rfind(|(name, _, since)| *name == feature && *since <= version);
    row.map_or(0, |(_, level, _)| *level)
}

fn show(feature: &str, level: i16) -> String {
    let release = (1..).zip(RELEASES).find(|(known, _)| feature == METADATA_VERSION && *known == level);
    release.map_or_else(|| level.to_string(), |(_, name)| format!("{level} ({name})"))
}

/// Parses a Kafka release into a `metadata.version` level. A release without `-IV` stands for its last level, and
/// a patch number is ignored.
fn release(text: &str) -> Result<i16, String> {
    let minor = text.split('.').take(2).collect::<Vec<_>>().join(".");
    let matches = |name: &str| name.eq_ignore_ascii_case(&minor) || name.split('-').next() == Some(&minor);
    let found = (1..).zip(RELEASES).filter(|(_, name)| matches(name)).last();
    let latest = RELEASES.last().copied().unwrap_or_default();
    found.map(|(level, _)| level).ok_or_else(|| format!("a Kafka release up to {latest} is expected"))
}

fn feature(text: &str) -> anyhow::Result<(&'static str, i16)> {
    let (name, level) = text.split_once('=').context("NAME=LEVEL is expected")?;
    let names: Vec<_> = SUPPORTED_FEATURES.iter().map(|(name, _)| *name).collect();
    let known = names.iter().find(|known| **known == name.trim());
    let name = known.with_context(|| format!("one of {} is expected", names.join(", ")))?;
    let level = level.trim().parse().ok().filter(|level| *level >= 0);
    Ok((name, level.context("the level must be a number from 0")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels(version: &str, features: &[&str]) -> Result<Vec<i16>, String> {
        let features = Features {
            release_version: Some(version).filter(|it| !it.is_empty()).map(release).transpose()?,
            feature: features
                .iter()
                .map(|it| feature(it))
                .collect::<Result<_, _>>()
                .map_err(|it| it.to_string())?,
        };
        let records = features.levels(true).map_err(|error| error.to_string())?;
        Ok(records.iter().map(|record| record.feature_level).collect())
    }

    /// The expected levels are those of `kafka-storage version-mapping`, in the order of `SUPPORTED_FEATURES`.
    #[test]
    fn a_release_has_kafkas_feature_levels() {
        assert_eq!(levels("4.0", &[]).unwrap(), [25, 2, 1, 0, 0, 0]);
        assert_eq!(levels("4.1.2", &[]).unwrap(), [27, 2, 1, 0, 0, 1]);
        assert_eq!(levels("4.2-IV0", &["transaction.version=1"]).unwrap(), [28, 1, 1, 1, 0, 1]);
        assert_eq!(levels("", &["metadata.version=30", "kraft.version=1"]).unwrap(), [30, 2, 1, 1, 1, 1]);
        assert_eq!(levels("4.4", &[]), levels("", &["group.version=1"]));
    }

    #[test]
    fn a_refusal_says_what_is_allowed() {
        for (version, features, expected) in [
            ("4.5", &[][..], "up to 4.4-IV2"),
            ("3.1", &[], "to 33 (4.4-IV2), and is 2 (3.1-IV0)"),
            ("4.1", &["metadata.version=27"], "--feature must not"),
            ("", &["group.version=2"], "from 0 to 1"),
            ("", &["group=1"], "group.version"),
            ("", &["group.version=1", "group.version=0"], "twice"),
            ("", &["kraft.version=0"], "needs controller.quorum.voters"),
        ] {
            let error = levels(version, features).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
