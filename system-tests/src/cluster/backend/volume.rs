//! Disks for nodes that run on the local machine: quotafs mounts and plain directories.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use quotafs::QuotaDir;
use quotafs::durability::Survives;
use quotafs::fault::{Faults, Rule};
use quotafs::quota::Limits;

use super::controlled_mount::ControlledMount;
use super::{Usage, Volume};

/// A mounted quotafs.
#[derive(Debug)]
pub(super) enum QuotaVolume {
    Private(QuotaDir),
    Controlled(ControlledMount),
}

impl QuotaVolume {
    /// Mounts a quotafs in a temporary directory under `home`.
    pub(super) fn mount(home: &Path, bytes: u64, power_loss: bool) -> anyhow::Result<Self> {
        let builder = QuotaDir::builder().parent(home).quota(bytes);
        let builder = if power_loss { builder.power_loss() } else { builder };
        builder.build().map(Self::Private).context("mounting quotafs")
    }

    /// Mounts a quotafs at `home/name`, with a control socket for the `quotafs` command.
    pub(super) fn mount_with_control_socket(
        home: &Path,
        name: &str,
        bytes: u64,
        power_loss: bool,
    ) -> anyhow::Result<Self> {
        ControlledMount::new(home, name, bytes, power_loss).map(Self::Controlled).context("mounting quotafs")
    }

    fn volume(&self) -> &quotafs::volume::Volume {
        match self {
            Self::Private(directory) => directory.volume(),
            Self::Controlled(controlled) => controlled.mount.volume(),
        }
    }

    fn rules(&self) -> &Faults {
        match self {
            Self::Private(directory) => directory.faults(),
            Self::Controlled(controlled) => controlled.mount.faults(),
        }
    }
}

impl Volume for QuotaVolume {
    fn path(&self) -> &Path {
        match self {
            Self::Private(directory) => directory.path(),
            Self::Controlled(controlled) => controlled.mount.path(),
        }
    }

    fn usage(&self) -> anyhow::Result<Usage> {
        // Read the usage from quotafs directly. A `statfs` call on the mount could be blocked or falsified by a fault
        // rule.
        let status = self.volume().status()?.mount;
        let size_bytes = self.volume().limits().bytes.unwrap_or(status.used_bytes + status.free_bytes);
        Ok(Usage { used_bytes: status.used_bytes.min(size_bytes), size_bytes, files: status.used_inodes })
    }

    fn resize(&self, bytes: u64) -> anyhow::Result<()> {
        Ok(self.volume().set_limits(Limits { bytes: Some(bytes), ..self.volume().limits() })?)
    }

    fn limit_files(&self, files: Option<u64>) -> anyhow::Result<()> {
        Ok(self.volume().set_limits(Limits { inodes: files, ..self.volume().limits() })?)
    }

    fn set_faults(&self, rules: Vec<Rule>) -> anyhow::Result<()> {
        Ok(self.rules().replace(rules)?)
    }

    fn faults(&self) -> Option<Vec<Rule>> {
        Some(self.rules().list().into_iter().map(|status| status.rule).collect())
    }

    fn fired_rules(&self) -> Option<Vec<String>> {
        let fired = self.rules().list().into_iter().filter(|status| status.hits > 0);
        Some(fired.map(|status| status.rule.name).collect())
    }

    fn lose_power(&self) -> anyhow::Result<()> {
        match self {
            Self::Private(directory) => directory.crash(Survives::Nothing)?,
            Self::Controlled(controlled) => controlled.mount.crash(Survives::Nothing)?,
        };
        Ok(())
    }
}

/// A plain directory.
#[derive(Debug)]
pub(super) struct PlainDirectory(PathBuf);

impl PlainDirectory {
    pub(super) fn create(path: PathBuf) -> anyhow::Result<Self> {
        fs::create_dir(&path).with_context(|| format!("creating {}", path.display()))?;
        Ok(Self(path))
    }
}

impl Volume for PlainDirectory {
    fn path(&self) -> &Path {
        &self.0
    }

    fn usage(&self) -> anyhow::Result<Usage> {
        usage(&self.0)
    }

    fn resize(&self, _: u64) -> anyhow::Result<()> {
        bail!("a plain directory has no size")
    }

    fn limit_files(&self, _: Option<u64>) -> anyhow::Result<()> {
        bail!("a plain directory has no limits")
    }

    fn set_faults(&self, _: Vec<Rule>) -> anyhow::Result<()> {
        bail!("a plain directory does not support faults")
    }

    fn lose_power(&self) -> anyhow::Result<()> {
        bail!("a plain directory cannot lose its power")
    }
}

fn usage(path: &Path) -> anyhow::Result<Usage> {
    let space =
        rustix::fs::statvfs(path).with_context(|| format!("asking how full {} is", path.display()))?;
    let bytes = |blocks: u64| blocks * space.f_frsize;
    Ok(Usage {
        used_bytes: bytes(space.f_blocks.saturating_sub(space.f_bfree)),
        size_bytes: bytes(space.f_blocks),
        files: space.f_files.saturating_sub(space.f_ffree),
    })
}
