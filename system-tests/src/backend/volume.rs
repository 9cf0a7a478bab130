//! Disks of this machine.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use quotafs::QuotaDir;
use quotafs::durability::Survives;
use quotafs::fault::Rule;
use quotafs::quota::Limits;

use super::{Usage, Volume};

/// A mounted quotafs.
#[derive(Debug)]
pub(super) struct QuotaVolume(QuotaDir);

impl QuotaVolume {
    /// Mounts it somewhere in `home`.
    pub(super) fn mount(home: &Path, bytes: u64, power_loss: bool) -> anyhow::Result<Self> {
        let builder = QuotaDir::builder().parent(home).quota(bytes);
        let builder = if power_loss { builder.power_loss() } else { builder };
        builder.build().map(Self).context("mounting quotafs")
    }
}

impl Volume for QuotaVolume {
    fn path(&self) -> &Path {
        self.0.path()
    }

    fn usage(&self) -> anyhow::Result<Usage> {
        // Without a limit of its own, statfs tells of all files of the filesystem below.
        Ok(Usage { files: self.0.status()?.mount.used_inodes, ..usage(self.path())? })
    }

    fn resize(&self, bytes: u64) -> anyhow::Result<()> {
        Ok(self.0.set_quota(bytes)?)
    }

    fn limit_files(&self, files: Option<u64>) -> anyhow::Result<()> {
        let volume = self.0.volume();
        Ok(volume.set_limits(Limits { inodes: files, ..volume.limits() })?)
    }

    fn set_faults(&self, rules: Vec<Rule>) -> anyhow::Result<()> {
        Ok(self.0.faults().replace(rules)?)
    }

    fn lose_power(&self) -> anyhow::Result<()> {
        Ok(self.0.crash(Survives::Nothing).map(drop)?)
    }
}

/// A plain directory.
#[derive(Debug)]
pub(super) struct Folder(PathBuf);

impl Folder {
    pub(super) fn create(path: PathBuf) -> anyhow::Result<Self> {
        fs::create_dir(&path).with_context(|| format!("creating {}", path.display()))?;
        Ok(Self(path))
    }
}

impl Volume for Folder {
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
