//! The options that configure the simulated disk. They are shared by `mount`, `run` and `trace`.

use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;

use super::quota::ExtraLimits;
use super::{Failure, rule_path};
use crate::Size;
use crate::durability::Model;
use crate::fault::{self, Faults, Rule};
use crate::quota::Limits;
use crate::volume::Volume;

#[derive(Debug, Args)]
pub(super) struct DiskOptions {
    /// Bytes that can be allocated, such as 512MiB [default: what the backing filesystem has]
    #[arg(long, value_name = "SIZE")]
    quota: Option<Size>,
    #[command(flatten)]
    extra_limits: ExtraLimits,
    /// Refuse an overwrite unless as many blocks are free as it changes, as Btrfs and ZFS do
    #[arg(long)]
    copy_on_write: bool,
    /// A file of faults, in effect from the start
    #[arg(long, value_name = "FILE")]
    faults: Option<PathBuf>,
    /// The seed for probabilistic faults
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Track durability for `quotafs crash`. Except under `run`, sync(2) and syncfs(2) make nothing durable:
    /// use `quotafs sync`
    #[arg(long)]
    power_loss: bool,
    /// The durability model; implies --power-loss [default: posix]
    #[arg(long, ignore_case = true)]
    model: Option<Model>,
}

/// The validated form of `DiskOptions`.
pub(super) struct Disk {
    limits: Limits,
    model: Option<Model>,
    copies_on_write: bool,
    pub(super) faults: Faults,
}

impl DiskOptions {
    /// Validates the options. With `tracks_on_demand`, a fault rule that needs durability tracking implies
    /// `--power-loss`.
    pub(super) fn check(&self, tracks_on_demand: bool) -> Result<Disk, Failure> {
        let usage = |error: &dyn std::error::Error| Failure::Usage(error.to_string());
        let limits = self.extra_limits.apply(self.quota, Limits::default());
        limits.check().map_err(|error| usage(&error))?;
        let rules = self.faults.as_deref().map(fault::read).transpose().map_err(|error| usage(&error))?;
        let rules: Vec<Rule> = rules.unwrap_or_default();
        let is_tracked = self.power_loss
            || tracks_on_demand && rules.iter().any(|rule| rule.effect.needs_durability_tracking());
        let model = self.model.or(is_tracked.then(Model::default));
        let faults = Faults::new(self.seed, model.is_some());
        faults.replace(rules).map_err(|error| usage(&error))?;
        Ok(Disk { limits, model, copies_on_write: self.copy_on_write, faults })
    }
}

impl Disk {
    /// Warns about fault rules that are unlikely to fire, because their path is outside the mount or their
    /// probability is 0. `roots` are the absolute paths at which the mount can be reached.
    pub(super) fn warn_of_ineffective_rules(&self, roots: &[&Path]) {
        for status in self.faults.list() {
            rule_path::warn_if_outside(&status.rule, roots);
            super::fault::warn_if_turned_off(&status.rule);
        }
    }

    pub(super) fn open(&self, backing: &Path, progress: &mut dyn FnMut(u64)) -> Result<Volume, Failure> {
        let volume = Volume::open(backing, self.limits, progress).context("nothing was mounted")?;
        let volume = if self.copies_on_write { volume.with_copy_on_write() } else { volume };
        Ok(self.model.into_iter().fold(volume, Volume::with_model))
    }
}
