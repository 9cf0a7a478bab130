//! Determines the process's memory budget, and divides it among the buffers that grow with load.

pub(crate) mod sessions;

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use rustix::process::{Resource, getrlimit};

/// The broker's network buffers, the controller's network buffers and the log cleaner's offset maps are each
/// limited to the memory budget divided by this. Each can briefly exceed its limit, because buffers grow by
/// doubling and work in progress is not interrupted.
const SHARE_DIVISOR: u64 = 8;

/// A replica takes about 9 KiB. This much of the budget for each leaves more than half of it to the load.
const BYTES_PER_REPLICA: u64 = 32 << 10;
/// With this much for each replica, a node still has the memory to start and to delete topics.
const BYTES_PER_OPEN_LOG: u64 = 24 << 10;

/// Below this budget, the free memory that the allocator keeps is a large part of it.
const SMALL_BYTES: u64 = 1 << 30;

/// The lowest of the limits on the process's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Budget {
    pub(crate) bytes: u64,
    /// The name of the limit that determines the budget.
    pub(crate) source: &'static str,
}

/// The process's memory budget, determined on first use.
pub(crate) static BUDGET: LazyLock<Budget> = LazyLock::new(|| {
    let read = |path: &Path| std::fs::read_to_string(path).ok();
    let machine = rustix::system::sysinfo();
    let limits = [
        (Some(machine.totalram.saturating_mul(machine.mem_unit.into())), "the machine"),
        (cgroup_limit(read), "the cgroup"),
        (getrlimit(Resource::As).current, "ulimit -v"),
    ];
    let budgets = limits.into_iter().filter_map(|(bytes, source)| Some(Budget { bytes: bytes?, source }));
    budgets.min_by_key(|budget| budget.bytes).unwrap_or(Budget { bytes: u64::MAX, source: "no limit" })
});

impl Budget {
    /// On a small budget, makes the allocator return freed buffers to the kernel.
    pub(crate) fn limit_freed_memory(self) {
        if self.bytes < SMALL_BYTES {
            wire::guard::return_large_buffers();
        }
    }

    /// The memory allowed for each of these uses: caching log tails, caching remote reads, uploads, replica
    /// fetches, fetch sessions, share sessions, and requests yet to arrive.
    pub(crate) fn cache_bytes(self) -> usize {
        self.limit(usize::MAX) / 2
    }

    /// The most memory that one request may need.
    pub(crate) fn request_bytes_max(self) -> usize {
        usize::try_from(self.bytes / 4).unwrap_or(usize::MAX)
    }

    /// The number of replicas up to which the controller gives this broker new ones.
    pub(crate) fn replicas_max(self) -> usize {
        usize::try_from(self.bytes / BYTES_PER_REPLICA).unwrap_or(usize::MAX)
    }

    /// The number of logs that this broker opens. It may have more replicas, as when its budget was lowered.
    pub(crate) fn open_logs_max(self) -> usize {
        usize::try_from(self.bytes / BYTES_PER_OPEN_LOG).unwrap_or(usize::MAX)
    }

    /// Caps a configured buffer size at one eighth of the memory budget.
    pub(crate) fn limit(self, configured_bytes: usize) -> usize {
        configured_bytes.min(usize::try_from(self.bytes / SHARE_DIVISOR).unwrap_or(usize::MAX))
    }
}

/// Returns the lowest memory limit among the process's cgroup and its ancestors. Supports cgroup v1 and v2.
fn cgroup_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let memberships = read(Path::new("/proc/self/cgroup"))?;
    let mut files = Vec::<PathBuf>::new();
    for line in memberships.lines() {
        let Some((controllers, group)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':'))
        else {
            continue;
        };
        let (root, names): (_, &[&str]) = match controllers {
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => continue,
        };
        // Check every ancestor including the root: a container's own cgroup may be mounted at the root, while
        // `/proc/self/cgroup` shows its path on the host.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            files.extend(names.iter().map(|name| Path::new(root).join(group).join(name)));
        }
    }
    files.iter().filter_map(|file| read(file)?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(memberships: &str, files: &[(&str, &str)]) -> Option<u64> {
        cgroup_limit(|path| match path.strip_prefix("/sys/fs/cgroup") {
            Ok(path) => {
                files.iter().find(|(name, _)| path == Path::new(name)).map(|(_, text)| format!("{text}\n"))
            }
            Err(_) => Some(memberships.to_owned()),
        })
    }

    #[test]
    fn the_least_limit_of_a_cgroup_and_its_ancestors_applies() {
        let nested = [("pod/app/memory.max", "max"), ("pod/memory.max", "500"), ("other/memory.max", "1")];
        assert_eq!(limit("0::/pod/app\n", &nested), Some(500));
        assert_eq!(limit("0::/\n", &[("memory.max", "900"), ("memory.high", "700")]), Some(700));
        assert_eq!(
            limit("4:cpu,memory:/docker/a:b\n0::/\n", &[("memory/memory.limit_in_bytes", "300")]),
            Some(300)
        );
        assert_eq!(limit("0::/\n", &[("memory.max", "max")]), None);
    }
}
