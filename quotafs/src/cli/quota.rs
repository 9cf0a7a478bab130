//! `quotafs quota`.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};

use super::{Failure, Target, show};
use crate::Size;
use crate::control::Request;
use crate::quota::{AtTheEdge, Limits, WhenFull};

/// Without a change, shows the limits.
#[derive(Debug, Args)]
pub(super) struct Quota {
    /// The mount point, or a directory in it
    path: PathBuf,
    /// Bytes that can be allocated, such as 512MiB
    quota: Option<Size>,
    #[command(flatten)]
    extra_limits: ExtraLimits,
    /// Remove a directory's own limits
    #[arg(long, conflicts_with_all = ["quota", "inodes", "reserve", "when_full", "at_the_edge"])]
    remove: bool,
}

/// Limits other than the byte quota.
#[derive(Debug, Args)]
pub(super) struct ExtraLimits {
    /// Maximum number of files, directories, links and special files
    #[arg(long, value_name = "NUMBER")]
    inodes: Option<u64>,
    /// Bytes of the quota that only root can use
    #[arg(long, value_name = "SIZE")]
    reserve: Option<Size>,
    /// The error returned when the quota is full [default: enospc]
    #[arg(long)]
    when_full: Option<WhenFullArgument>,
    /// Handling of a write that does not fit: write the part that fits, or fail entirely [default: short]
    #[arg(long = "partial-writes", alias = "at-the-edge", value_name = "MODE")]
    at_the_edge: Option<AtTheEdgeArgument>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum WhenFullArgument {
    Enospc,
    Edquot,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum AtTheEdgeArgument {
    Short,
    Whole,
}

impl ExtraLimits {
    /// Overrides `limits` with the options that were given.
    pub(super) fn apply(&self, quota: Option<Size>, limits: Limits) -> Limits {
        Limits {
            bytes: quota.map(|size| size.0).or(limits.bytes),
            inodes: self.inodes.or(limits.inodes),
            reserved_bytes: self.reserve.map_or(limits.reserved_bytes, |size| size.0),
            when_full: match self.when_full {
                Some(WhenFullArgument::Enospc) => WhenFull::Enospc,
                Some(WhenFullArgument::Edquot) => WhenFull::Edquot,
                None => limits.when_full,
            },
            at_the_edge: match self.at_the_edge {
                Some(AtTheEdgeArgument::Short) => AtTheEdge::Short,
                Some(AtTheEdgeArgument::Whole) => AtTheEdge::Whole,
                None => limits.at_the_edge,
            },
        }
    }
}

impl Quota {
    pub(super) fn run(self, control: Option<&Path>, json: bool) -> Result<(), Failure> {
        let mut target = Target::of(&self.path, control)?;
        let path = target.found.inside.clone();
        if self.remove {
            if path.as_os_str().is_empty() {
                return Err(Failure::Usage(
                    "the mount itself always has limits; --remove is for directories in it".to_owned(),
                ));
            }
            return target.request(&Request::SetLimits { path, limits: None });
        }
        let now: Option<Limits> = target.request(&Request::Limits { path: path.clone() })?;
        let wanted = self.extra_limits.apply(self.quota, now.unwrap_or_default());
        if now.unwrap_or_default() != wanted {
            target.request::<()>(&Request::SetLimits { path, limits: Some(wanted) })?;
            return show::print(json, &Some(wanted), show::limits);
        }
        show::print(json, &now, show::limits)
    }
}
