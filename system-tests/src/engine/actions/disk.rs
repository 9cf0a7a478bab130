//! Actions on disks.

use std::time::Duration;

use anyhow::{bail, ensure};
use quotafs::fault::{Effect, Operation, Rule};

use super::Injector;
use crate::cluster::Disk;
use crate::plan::action::{DiskAction, Disks};
use crate::wait;

/// The number of steps in which a disk is gradually shrunk, and the interval between steps.
const SQUEEZES: u64 = 10;
const SQUEEZE_INTERVAL: Duration = Duration::from_millis(200);

/// The smallest size to which a disk can be shrunk, which is the minimum quota that quotafs accepts.
const SIZE_MIN: u64 = 4 << 10;

pub(super) const FILLED: &str = "filled";
const FILES_LIMITED: &str = "files limited";
pub(super) const CORRUPTED: &str = "corrupted";
pub(super) const FILES_DELETED: &str = "files deleted";

/// A script that zeroes 512 bytes in the middle of the largest segment of a user topic, and prints its name. Ties
/// go to the newest segment, which retention is least likely to delete.
const CORRUPT: &str = r#"
find . -mindepth 2 -maxdepth 2 -name '*.log' -path './*-[0-9]*' ! -path './*.*-delete/*' ! -path './__*' -size +2 \
  -printf '%s %T@ %p\n' 2>/dev/null | sort -k1,1nr -k2,2nr | while read -r size _ file; do
  dd if=/dev/zero of="$file" bs=512 count=1 seek=$((size / 1024)) conv=notrunc,nocreat,fsync status=none && echo "$file" && exit
  [ ! -e "$file" ] || exit 1
done"#;

impl Injector<'_> {
    pub(super) fn on_disks(&mut self, action: &DiskAction, id: i32, selected: Disks) -> anyhow::Result<()> {
        let names: Vec<_> = self.disks(id, selected)?.iter().map(|disk| disk.name.clone()).collect();
        match action {
            DiskAction::Wipe => return self.wipe(id, selected, &names),
            DiskAction::Corrupt => return self.corrupt(id, selected),
            DiskAction::Run(script) => {
                let node = self.cluster.find(id)?;
                return self
                    .disks(id, selected)?
                    .into_iter()
                    .try_for_each(|disk| node.run_on(disk, script, self.timeout));
            }
            DiskAction::Copy => return self.copy_disks(id, selected),
            DiskAction::RestoreCopy => return self.restore_copies(id, selected, &names),
            _ => {}
        }
        self.disks(id, selected)?.into_iter().try_for_each(|disk| apply(action, disk))?;
        if *action == DiskAction::DeleteFiles {
            self.mark_files_lost(id)?;
        }
        let state = self.state(id);
        let mark = match action {
            DiskAction::Fill => FILLED,
            DiskAction::LimitFiles(_) => FILES_LIMITED,
            DiskAction::DeleteFiles => {
                state.marks.retain(|(name, mark)| !(names.contains(name) && *mark == FILLED));
                FILES_DELETED
            }
            DiskAction::Free => {
                state
                    .marks
                    .retain(|(name, mark)| !(names.contains(name) && [FILLED, FILES_LIMITED].contains(mark)));
                return Ok(());
            }
            _ => return Ok(()),
        };
        state.marks.extend(names.into_iter().map(|name| (name, mark)));
        Ok(())
    }

    /// Records that files were deleted from the node's disks, and which broker process may still have them open.
    pub(super) fn mark_files_lost(&mut self, id: i32) -> anyhow::Result<()> {
        let process = self.cluster.find(id)?.process_id();
        let state = self.state(id);
        if !state.lost_files {
            state.lost_files_open_in = process;
        }
        state.lost_files = true;
        state.may_exit = true;
        Ok(())
    }

    fn corrupt(&mut self, id: i32, selected: Disks) -> anyhow::Result<()> {
        for disk in self.disks(id, selected)? {
            if !disk.output(CORRUPT)?.is_empty() {
                disk.events.instant("segment corrupted");
                let name = disk.name.clone();
                self.state(id).marks.insert((name, CORRUPTED));
                return Ok(());
            }
        }
        bail!("there is no segment of a user topic with more than 1 KiB")
    }

    /// Kills the node and gives it new, formatted disks in place of the selected ones.
    fn wipe(&mut self, id: i32, selected: Disks, names: &[String]) -> anyhow::Result<()> {
        self.erase(id, selected, names, "wiped")?;
        self.format_replaced(id)
    }

    /// Kills the node and leaves the selected disks empty and without faults.
    pub(super) fn erase(
        &mut self,
        id: i32,
        selected: Disks,
        names: &[String],
        reason: &'static str,
    ) -> anyhow::Result<()> {
        self.cluster.node(id)?.kill();
        let state = self.state(id);
        state.down = Some(reason);
        state.marks.retain(|(name, _)| !names.contains(name));
        for disk in self.disks(id, selected)? {
            self.reset(id, disk)?;
            disk.clear()?;
        }
        Ok(())
    }

    /// Removes a disk's rules and limits, and gives it at least its initial size.
    pub(super) fn reset(&self, id: i32, disk: &Disk) -> anyhow::Result<()> {
        disk.repair()?;
        if disk.was_filled() {
            disk.unfill()?;
        }
        disk.limit_files(None)?;
        disk.resize(self.initial_size(id, disk)?.max(disk.usage()?.size_bytes))
    }
}

fn apply(action: &DiskAction, disk: &Disk) -> anyhow::Result<()> {
    match action {
        DiskAction::Fill => disk.fill(),
        DiskAction::Free => disk.unfill().and_then(|()| disk.limit_files(None)),
        DiskAction::Shrink => disk.resize(disk.usage()?.used_bytes.max(SIZE_MIN)),
        DiskAction::Squeeze => squeeze(disk),
        DiskAction::Resize(bytes) => disk.resize(*bytes),
        DiskAction::LimitFiles(files) => disk.limit_files(Some(*files)),
        DiskAction::Slow(rate) => disk.slow_down(*rate),
        DiskAction::Hang => disk.hang(),
        DiskAction::Break => disk.break_writes(),
        DiskAction::LoseWrites => disk.set_faults([Rule::new("loses writes", Effect::Lost)
            .on([Operation::Write])
            .at(disk.segment_glob())]),
        DiskAction::Fault(rule) => {
            let mut rules = disk.faults();
            rules.retain(|other| other.name != rule.name);
            rules.push(Rule::clone(rule));
            disk.set_faults(rules)
        }
        DiskAction::Repair => disk.repair(),
        DiskAction::DeleteFiles => disk.clear(),
        DiskAction::Run(_)
        | DiskAction::Corrupt
        | DiskAction::Wipe
        | DiskAction::Copy
        | DiskAction::RestoreCopy => {
            bail!("{} applies to a node's disks together", action.name())
        }
    }
}

fn squeeze(disk: &Disk) -> anyhow::Result<()> {
    for left in (0..SQUEEZES).rev() {
        ensure!(!wait::is_interrupted(), wait::WaitError::Interrupted);
        let usage = disk.usage()?;
        let free = usage.size_bytes.saturating_sub(usage.used_bytes);
        disk.resize((usage.used_bytes + free / (left + 1) * left).max(SIZE_MIN))?;
        wait::pause(SQUEEZE_INTERVAL);
    }
    Ok(())
}
