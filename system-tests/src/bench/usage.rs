//! A process's resource usage, from /proc (proc_pid_stat(5), proc_pid_status(5)).

use std::fs;

use anyhow::Context as _;

/// `USER_HZ`, the unit of CPU times in /proc.
const TICKS_PER_SECOND: f64 = 100.0;

/// The CPU time of a process so far, in seconds.
pub(super) fn cpu_s(process: u32) -> anyhow::Result<f64> {
    let path = format!("/proc/{process}/stat");
    let stat = fs::read_to_string(&path).with_context(|| format!("reading {path}"))?;
    // Skip past the process name, which is in parentheses and may contain spaces. User and system time are the 12th
    // and 13th fields after it.
    let fields = stat.rsplit_once(')').map(|(_, fields)| fields.split_whitespace().skip(11).take(2));
    let ticks = fields.into_iter().flatten().map(str::parse::<f64>).sum::<Result<f64, _>>();
    Ok(ticks.with_context(|| format!("cannot parse {path}"))? / TICKS_PER_SECOND)
}

/// The memory that a process has resident, in MiB.
pub(super) fn resident_mib(process: u32) -> anyhow::Result<f64> {
    status_mib(process, "VmRSS:")
}

/// The most memory that a process has had resident, in MiB.
pub(super) fn peak_resident_mib(process: u32) -> anyhow::Result<f64> {
    status_mib(process, "VmHWM:")
}

fn status_mib(process: u32, field: &str) -> anyhow::Result<f64> {
    let path = format!("/proc/{process}/status");
    let status = fs::read_to_string(&path).with_context(|| format!("reading {path}"))?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix(field))
        .and_then(|line| line.split_whitespace().next());
    let kib: f64 = line.and_then(|kib| kib.parse().ok()).with_context(|| format!("{path} has no {field}"))?;
    Ok(kib / 1024.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_uses_memory_and_time() {
        assert!(resident_mib(std::process::id()).unwrap() > 0.5);
        assert!(cpu_s(std::process::id()).unwrap() >= 0.0);
    }
}
