//! A node's disk and its faults.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use quotafs::fault::{Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;

use super::events::EventSource;
use super::rule_log::RuleLog;
use crate::cluster::backend::{Host, Medium, Usage, Volume};
use crate::wait::{self, WaitError};

/// The filler file, which simulates another program that uses up the disk.
pub(super) const FILLER_FILE: &str = "not-the-brokers.bin";
const FILLED: &str = "filled";
/// A script that appends a part of the filler file, small enough not to delay an interruption.
const FILL_PART: &str = r#"dd if=/dev/zero bs=1M count=16 status=none >>"$1""#;
/// A script that fills the rest of the disk, using progressively smaller writes so that even the last block is used.
/// It fails unless the final write ran out of space or quota.
const FILL: &str = r#"
fill() { LC_ALL=C dd if=/dev/zero bs="$1" status=none 2>&1 >>"$2"; }
fill 1M "$1"; fill 64K "$1"; error=$(fill 4K "$1" 2>&1)
echo "$error" | grep -E 'No space left|quota exceeded' || { echo "$error" >&2; exit 1; }"#;

/// One of a node's disks. It is normally a size-limited filesystem, which is unmounted and removed on drop.
/// Benchmarks use a plain directory instead.
#[derive(Debug)]
pub struct Disk {
    /// The disk's name: `data-0`, `data-1` and so on for log directories, or `metadata`.
    pub name: String,
    /// The volume's mount point, or a directory in it if the volume is shared.
    path: PathBuf,
    volume: Arc<dyn Volume>,
    host: Arc<dyn Host>,
    /// The most recently set fault rules, for volumes that cannot be queried for their rules.
    rules: Arc<Mutex<Vec<Rule>>>,
    was_filled: AtomicBool,
    /// Records this disk's faults for the report.
    pub(crate) events: EventSource,
    pub(super) rule_log: OnceLock<Arc<RuleLog>>,
}

/// Puts a disk's suspended rules back in effect when dropped.
pub(crate) struct Suspension<'a> {
    disk: &'a Disk,
    rules: Vec<Rule>,
}

impl Drop for Suspension<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.disk.replace_rules(std::mem::take(&mut self.rules)) {
            eprintln!("warning: the faults of {} were not restored: {error:#}", self.disk.name);
        }
    }
}

/// Whether a fault rule can delay or hang a filesystem call.
pub(crate) const fn is_blocking(rule: &Rule) -> bool {
    use Effect::{
        BytesPerSecond, DelayMs, DelayNormalMs, DelayParetoMs, DelayUniformMs, Hang, OperationsPerSecond,
    };
    matches!(
        rule.effect,
        Hang | BytesPerSecond(_)
            | OperationsPerSecond(_)
            | DelayMs(_)
            | DelayUniformMs(..)
            | DelayNormalMs(..)
            | DelayParetoMs(..)
    )
}

impl Disk {
    /// Makes an empty disk on `host`.
    pub(super) fn create(
        host: &Arc<dyn Host>,
        name: impl Into<String>,
        medium: Medium,
        control_socket: bool,
    ) -> anyhow::Result<Self> {
        let name = name.into();
        let volume = if control_socket {
            host.disk_with_control_socket(&name, medium)
        } else {
            host.disk(&name, medium)
        };
        let volume = volume.with_context(|| format!("making {name}"))?;
        let path = volume.path().into();
        Ok(Self {
            name,
            path,
            volume,
            host: Arc::clone(host),
            rules: Arc::default(),
            was_filled: false.into(),
            events: EventSource::default(),
            rule_log: OnceLock::new(),
        })
    }

    /// Makes a directory that shares this disk's space and faults.
    pub(super) fn subdirectory(&self, name: String) -> anyhow::Result<Self> {
        self.shell(&format!("mkdir {name} && sync ."))?;
        Ok(Self {
            path: self.path.join(&name),
            name,
            volume: Arc::clone(&self.volume),
            host: Arc::clone(&self.host),
            rules: Arc::clone(&self.rules),
            was_filled: false.into(),
            events: EventSource::default(),
            rule_log: OnceLock::new(),
        })
    }

    /// A fault rule glob that matches this disk's segment files, relative to the mount point.
    pub(crate) fn segment_glob(&self) -> String {
        let inside = self.path.strip_prefix(self.volume.path()).unwrap_or(Path::new(""));
        inside.join("*/*.log").display().to_string()
    }

    /// The disk's path on its host.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn volume(&self) -> Arc<dyn Volume> {
        Arc::clone(&self.volume)
    }

    /// The current usage.
    ///
    /// # Errors
    /// When the filesystem cannot be queried.
    pub fn usage(&self) -> anyhow::Result<Usage> {
        self.volume.usage().with_context(|| format!("asking how full {} is", self.name))
    }

    /// Changes the size of the disk, even to less than the used space.
    ///
    /// # Errors
    /// When the disk is a plain directory, or the size is rejected.
    pub fn resize(&self, bytes: u64) -> anyhow::Result<()> {
        self.volume.resize(bytes).with_context(|| format!("resizing {}", self.name))
    }

    /// Replaces all fault rules with these.
    ///
    /// # Errors
    /// When the disk does not support fault injection, or a rule is invalid.
    pub fn set_faults(&self, rules: impl Into<Vec<Rule>>) -> anyhow::Result<()> {
        let rules = rules.into();
        self.replace_rules(rules.clone())?;
        if let Some(log) = self.rule_log.get() {
            log.injections.lock().set(self.volume.path(), &rules);
        }
        Ok(())
    }

    /// Replaces the disk's active fault rules. Unlike [`Self::set_faults`], this does not update the list of rules
    /// that the test expects to fire, so it can suspend a rule and restore it later without the rule counting as a
    /// new one.
    fn replace_rules(&self, rules: Vec<Rule>) -> anyhow::Result<()> {
        if let Some(log) = self.rule_log.get() {
            // Record which of the current rules have fired before replacing them, because removing a rule discards
            // its hit count. Rules that never fired are reported at the end of the test.
            let fired = self.volume.fired_rules();
            let has_fired = |name: &str| fired.as_ref().is_none_or(|fired| fired.iter().any(|it| it == name));
            log.injections.lock().observe(self.volume.path(), has_fired);
        }
        self.volume
            .set_faults(rules.clone())
            .with_context(|| format!("setting the faults of {}", self.name))?;
        self.events.replace("rule ", rules.iter().map(|rule| format!("“{}”", rule.name)));
        *self.rules.lock() = rules;
        Ok(())
    }

    /// The fault rules in effect.
    pub(crate) fn faults(&self) -> Vec<Rule> {
        self.volume.faults().unwrap_or_else(|| self.rules.lock().clone())
    }

    /// Whether a `Hang` fault is active, which blocks filesystem calls until the fault is removed.
    pub(crate) fn hangs(&self) -> bool {
        self.faults().iter().any(|rule| rule.effect == Effect::Hang)
    }

    /// Releases blocked calls, and suspends the blocking rules until the returned guard is dropped.
    pub(crate) fn suspend_blocking_faults(&self) -> anyhow::Result<Option<Suspension<'_>>> {
        let rules = self.faults();
        if !rules.iter().any(is_blocking) {
            return Ok(None);
        }
        self.replace_rules(rules.iter().filter(|rule| !is_blocking(rule)).cloned().collect())?;
        Ok(Some(Suspension { disk: self, rules }))
    }

    /// Makes every write fail with EIO until [`Self::repair`].
    ///
    /// # Errors
    /// When the fault rules cannot be set on this disk.
    pub fn break_writes(&self) -> anyhow::Result<()> {
        let writes = [Operation::Write, Operation::Fsync, Operation::Fdatasync, Operation::Fallocate];
        let broken = Effect::Errno(ErrorNumber(Errno::IO));
        self.set_faults([Rule::new("broken", broken).on(writes)])
    }

    /// Blocks all reads and changes until [`Self::repair`].
    ///
    /// # Errors
    /// When the fault rules cannot be set on this disk.
    pub fn hang(&self) -> anyhow::Result<()> {
        use Operation::{Create, Fallocate, Fdatasync, Fsync, Read, Rename, Truncate, Unlink, Write};
        let all = [Create, Fallocate, Fdatasync, Fsync, Read, Rename, Truncate, Unlink, Write];
        self.set_faults([Rule::new("hangs", Effect::Hang).on(all)])
    }

    /// Limits the combined throughput of reads and writes until [`Self::repair`].
    ///
    /// # Errors
    /// When the fault rules cannot be set on this disk.
    pub fn slow_down(&self, bytes_per_second: u64) -> anyhow::Result<()> {
        self.set_faults([Rule::new("slow", Effect::BytesPerSecond(bytes_per_second))])
    }

    /// Removes all faults. Blocked calls resume.
    ///
    /// # Errors
    /// When the fault rules cannot be set on this disk.
    pub fn repair(&self) -> anyhow::Result<()> {
        self.set_faults([])
    }

    /// Simulates a power loss by discarding unsynced data. Kill the node first.
    ///
    /// # Errors
    /// When the cluster was started without [`super::Layout::power_loss`].
    pub fn lose_power(&self) -> anyhow::Result<()> {
        let _suspension = self.suspend_blocking_faults()?;
        self.volume.lose_power().with_context(|| format!("cutting the power of {}", self.name))?;
        self.events.instant("power loss");
        // Record that the disk is no longer full: the file that `fill` wrote was never synced, so the power loss
        // discarded it.
        self.events.set(FILLED, false);
        Ok(())
    }

    /// Allows only `more` additional files. `None` removes the limit.
    ///
    /// # Errors
    /// When the inode limit cannot be set on this disk.
    pub fn limit_files(&self, more: Option<u64>) -> anyhow::Result<()> {
        let files = more.map(|more| Ok::<_, anyhow::Error>(self.usage()?.files + more)).transpose()?;
        self.volume.limit_files(files).with_context(|| format!("limiting the files of {}", self.name))?;
        self.events.set("inodes limited", more.is_some());
        Ok(())
    }

    /// Lists the non-sparse files of exactly this size in the disk's root directory. Used to find the broker's
    /// ballast, a file that reserves space for when the disk fills up.
    ///
    /// # Errors
    /// When the disk cannot be listed.
    pub fn files_of_size(&self, bytes: u64) -> anyhow::Result<Vec<PathBuf>> {
        let mut find = Command::new("find");
        find.arg(self.path()).args(["-maxdepth", "1", "-type", "f", "-printf", "%s %b %p\\n"]);
        let listing = self.run_checked(find)?;
        let files = listing.lines().filter_map(|line| {
            let mut parts = line.splitn(3, ' ');
            let size: u64 = parts.next()?.parse().ok()?;
            let blocks: u64 = parts.next()?.parse().ok()?;
            (size == bytes && blocks * 512 >= bytes).then(|| parts.next().map(PathBuf::from))?
        });
        Ok(files.collect())
    }

    /// Removes files and directories. `names` is a shell pattern relative to the disk's root.
    ///
    /// # Errors
    /// When a matching file or directory cannot be removed.
    pub fn remove(&self, names: &str) -> anyhow::Result<()> {
        if names != FILLER_FILE {
            self.events.instant("files deleted");
        }
        self.shell(&format!("rm -rf -- {names}"))
    }

    /// Removes all files from the disk, even while the broker creates new ones.
    ///
    /// # Errors
    /// When something cannot be removed.
    pub fn clear(&self) -> anyhow::Result<()> {
        const ALL: &str = "* .[!.]*";
        // Retry, because `rm` fails if a running node creates a file in a directory that is being removed.
        const PASSES_MAX: usize = 20;
        let mut removed = self.remove(ALL);
        for _ in 1..PASSES_MAX {
            removed = removed.or_else(|_| self.remove(ALL));
        }
        removed.inspect(|()| self.events.set(FILLED, false))
    }

    /// Runs a shell script in the disk's root directory.
    ///
    /// # Errors
    /// When the script cannot be run, or exits with a non-zero status.
    pub fn shell(&self, script: &str) -> anyhow::Result<()> {
        self.output(script).map(drop)
    }

    /// Runs a shell script on the disk and returns its trimmed output.
    pub(crate) fn output(&self, script: &str) -> anyhow::Result<String> {
        Ok(self.run_checked(self.script_command(script))?.trim().to_owned())
    }

    /// The command that runs a shell script in the disk's root directory.
    pub(super) fn script_command(&self, script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("cd \"$1\" || exit\n{script}"), "sh"]).arg(self.path());
        shell
    }

    /// Fills all free space with one large file, as if another program had used up the disk.
    ///
    /// # Errors
    /// When writing fails for another reason than the disk being full, or the run is interrupted.
    pub fn fill(&self) -> anyhow::Result<()> {
        ensure!(!self.hangs(), "{} hangs", self.name);
        self.was_filled.store(true, Ordering::Relaxed);
        // Suspend delays and throttling, or filling the disk would take minutes.
        let _suspension = self.suspend_blocking_faults()?;
        let shell = |script| {
            let mut shell = Command::new("sh");
            shell.args(["-c", script, "fill"]).arg(self.path().join(FILLER_FILE));
            shell
        };
        self.events.set(FILLED, true);
        while self.host.run(shell(FILL_PART))?.status.success() {
            ensure!(!wait::is_interrupted(), WaitError::Interrupted);
        }
        self.run_checked(shell(FILL)).map(drop)
    }

    /// Whether [`Self::fill`] was ever called.
    pub(crate) fn was_filled(&self) -> bool {
        self.was_filled.load(Ordering::Relaxed)
    }

    /// Removes what [`Self::fill`] wrote.
    ///
    /// # Errors
    /// When the file cannot be removed.
    pub fn unfill(&self) -> anyhow::Result<()> {
        self.remove(FILLER_FILE).inspect(|()| self.events.set(FILLED, false))
    }

    /// Runs a command on the disk's host, and returns its output.
    pub(super) fn run_checked(&self, command: Command) -> anyhow::Result<String> {
        ensure!(!self.hangs(), "{} hangs", self.name);
        let program = command.get_program().to_owned();
        let output = self.host.run(command)?;
        ensure!(
            output.status.success(),
            "{} failed on {}: {}",
            program.display(),
            self.name,
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
