//! A FUSE filesystem with adjustable quotas and fault injection.
//!
//! [`QuotaDir`] is a mounted temporary directory with a byte quota that can be changed while
//! programs run on it:
//!
//! ```
//! use quotafs::{KIB, MIB, QuotaDir};
//!
//! let disk = QuotaDir::builder().quota(MIB).build()?;
//! let file = disk.path().join("file");
//! let full = std::fs::write(&file, vec![1; 2 << 20]).unwrap_err();
//! assert_eq!(full.kind(), std::io::ErrorKind::StorageFull);
//!
//! disk.set_quota(4 * MIB)?;
//! std::fs::write(&file, vec![1; 2 << 20])?;
//! assert_eq!(disk.status()?.mount.free_bytes, 2048 * KIB);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Add [fault rules](QuotaDir::faults) to make operations in the directory fail on purpose:
//!
//! ```
//! use quotafs::QuotaDir;
//! use quotafs::fault::{Effect, Operation, Rule};
//!
//! let disk = QuotaDir::builder().build()?;
//! disk.faults().add(Rule::new("broken", Effect::Errno("EIO".parse()?)).on([Operation::Write]).at("logs/**"))?;
//! std::fs::create_dir(disk.path().join("logs"))?;
//! let error = std::fs::write(disk.path().join("logs/today"), "line").unwrap_err();
//! assert_eq!(error.raw_os_error(), Some(5));
//! std::fs::write(disk.path().join("elsewhere"), "line")?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A [sweep](mod@sweep) runs a workload many times, injecting a fault at a different filesystem call each time.
//!
//! A request from the kernel passes through these layers: [`fuse`](self) → [`fault`] → [`volume`] → [`quota`] → the
//! backing directory.

pub mod cli;
mod command_disk;
pub mod control;
mod deprecated;
pub mod durability;
pub mod fault;
mod fuse;
pub mod junit;
mod mount;
mod process;
pub mod quota;
mod quota_dir;
mod script_path;
mod size;
pub mod sweep;
mod sync_calls;
pub mod trace;
pub mod volume;

pub use mount::Mount;
pub use quota_dir::{Builder, Error, QuotaDir};
pub use size::{Size, SizeError};

/// 1024 bytes.
pub const KIB: u64 = 1 << 10;
/// 1024 KiB.
pub const MIB: u64 = 1 << 20;
/// 1024 MiB.
pub const GIB: u64 = 1 << 30;
