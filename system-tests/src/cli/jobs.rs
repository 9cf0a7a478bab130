//! Computes the default for `--jobs`, the number of scenarios that run in parallel.

use std::fs;
use std::num::NonZeroUsize;
use std::path::Path;

use crate::cluster::MIB;

/// Concurrent scenarios per CPU. Scenarios spend most of their time waiting.
const JOBS_PER_CPU: usize = 2;
/// The estimated memory needed by the nodes, clients and disks of one scenario.
const JOB_BYTES: u64 = 512 * MIB;

/// The number of scenarios that this machine, or this container, can run at the same time.
pub(super) fn default() -> NonZeroUsize {
    let cpus = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let machine = rustix::system::sysinfo();
    let machine_bytes = u128::from(machine.totalram) * u128::from(machine.mem_unit);
    let machine_bytes = u64::try_from(machine_bytes).unwrap_or(u64::MAX);
    let cgroups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limit_bytes = memory_limit(Path::new("/sys/fs/cgroup"), &cgroups).unwrap_or(u64::MAX);
    fitting(cpus, machine_bytes.min(limit_bytes))
}

fn fitting(cpus: usize, memory_bytes: u64) -> NonZeroUsize {
    let by_memory = usize::try_from(memory_bytes / JOB_BYTES).unwrap_or(usize::MAX);
    NonZeroUsize::new((cpus * JOBS_PER_CPU).min(by_memory)).unwrap_or(NonZeroUsize::MIN)
}

/// The lowest `memory.max` of a process's cgroup and its ancestors, given its `/proc/PID/cgroup`.
fn memory_limit(root: &Path, cgroups: &str) -> Option<u64> {
    let own = cgroups.lines().find_map(|line| line.strip_prefix("0::/"))?;
    let limits = Path::new(own).ancestors().filter_map(|group| {
        fs::read_to_string(root.join(group).join("memory.max")).ok()?.trim().parse().ok()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scarcer_of_cpus_and_memory_decides() {
        assert_eq!(fitting(2, 64 * JOB_BYTES).get(), 2 * JOBS_PER_CPU);
        assert_eq!(fitting(64, 2 * JOB_BYTES).get(), 2);
        assert_eq!(fitting(64, JOB_BYTES / 2).get(), 1);
    }

    #[test]
    fn a_parent_cgroup_limits_the_memory() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("ci/job")).unwrap();
        fs::write(root.path().join("ci/job/memory.max"), "max\n").unwrap();
        assert_eq!(memory_limit(root.path(), "0::/ci/job\n"), None);

        fs::write(root.path().join("ci/memory.max"), "1024\n").unwrap();
        assert_eq!(memory_limit(root.path(), "0::/ci/job\n"), Some(1024));
    }
}
