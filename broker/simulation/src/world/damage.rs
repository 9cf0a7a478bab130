//! Faults that take data from one node: replaced, dropped and restored disks, and damaged or deleted files.

use std::collections::BTreeMap;

use super::nodes::DATA;
use super::{ADMIN, BROKER_PORT, World, address};
use crate::os::disk::{Disk, InodeId, ROOT};
use crate::os::{self, DiskId, clock};
use crate::plan::{Damage, Fault, NodeId, Place};
use crate::random::Random;

impl World {
    pub(super) async fn lose_data(
        &'static self,
        fault: &Fault,
        node: NodeId,
        duration_ms: u64,
    ) -> Option<()> {
        if self.node(node, |node| std::mem::replace(&mut node.is_reconfigured, true)) {
            return None;
        }
        let mount = |number: usize| self.plain_log_mounts(node).into_iter().cycle().nth(number);
        let effect = async {
            match *fault {
                Fault::ReplaceDisk { disk } => self.replace_disk(node, &mount(disk)?, duration_ms).await,
                Fault::DropDirectory { disk } => self.drop_directory(node, &mount(disk)?, duration_ms).await,
                Fault::RestoreNode => self.restore_node(node, duration_ms).await,
                Fault::RestoreLog { place, is_stray } => {
                    self.restore_log(node, place, is_stray, duration_ms).await
                }
                Fault::Damage(place, damage) => self.damage(node, place, damage).await,
                Fault::DeleteFiles(place) => self.delete_files(node, place, duration_ms).await,
                _ => unreachable!("{fault:?} loses no data"),
            }
        };
        let effect = effect.await;
        self.node(node, |node| node.is_reconfigured = false);
        effect
    }

    async fn replace_disk(&'static self, node: NodeId, mount: &str, duration_ms: u64) -> Option<()> {
        let _hold = self.kill(node);
        self.note_loss(node, true);
        self.mount_new_disk(node, mount);
        self.note_abandoned_copies(node);
        self.node(node, |node| node.awaits_format = true);
        clock::sleep(duration_ms).await;
        while !self.format(node, self.plan.cluster.quorum, "--ignore-formatted").await {
            clock::sleep(5000).await;
        }
        self.node(node, |node| node.awaits_format = false);
        Some(())
    }

    async fn drop_directory(&'static self, node: NodeId, mount: &str, duration_ms: u64) -> Option<()> {
        let all = self.node(node, |node| node.log_mounts.clone());
        all.get(1)?;
        self.note_loss(node, false);
        self.health.borrow_mut().may_have_strays = true;
        self.restart_with(node, all.iter().filter(|other| *other != mount).cloned().collect()).await;
        clock::sleep(duration_ms).await;
        self.restart_with(node, all).await;
        Some(())
    }

    pub(super) async fn restart_with(&'static self, node: NodeId, log_mounts: Vec<String>) {
        let _hold = self.stop(node).await;
        self.node(node, |node| node.log_mounts = log_mounts);
        self.write_properties(node);
    }

    async fn restore_node(&'static self, node: NodeId, duration_ms: u64) -> Option<()> {
        let (taken_ms, disks) = self.node(node, |node| node.snapshot.clone())?;
        let mounts = self.plain_log_mounts(node);
        if mounts.is_empty() || mounts != self.node(node, |node| node.log_mounts.clone()) {
            return None;
        }
        let _hold = self.stop(node).await;
        self.note_restore(node, clock::now_ms() + duration_ms - taken_ms);
        for (mount, snapshot) in disks.into_iter().filter(|(mount, _)| mounts.contains(mount)) {
            let disk = self.disk(node, &mount);
            os::with(|kernel| kernel.disks[disk] = snapshot);
        }
        clock::sleep(duration_ms).await;
        Some(())
    }

    async fn restore_log(
        &'static self,
        node: NodeId,
        place: Place,
        is_stray: bool,
        age_ms: u64,
    ) -> Option<()> {
        let (topic, partition) = self.locate(place)?;
        let (disk, path) = self.find_log(node, &topic, partition)?;
        let (taken_ms, snapshot) = (clock::now_ms(), os::with(|kernel| kernel.disks[disk].snapshot()));
        clock::sleep(age_ms).await;

        let _hold = self.stop(node).await;
        let (disk, _) = self.find_log(node, &topic, partition)?;
        let target = if is_stray {
            format!("{DATA}/{topic:.200}-{partition}.{taken_ms:032x}-stray")
        } else {
            path.clone()
        };
        os::with(|kernel| {
            // On a full disk, the log stays as it is.
            let mut restored = kernel.disks[disk].clone();
            apply(&mut restored, &path, Damage::RemoveLog, &mut kernel.random)?;
            copy_log(&snapshot, &path, &mut restored, &target).ok()?;
            kernel.disks[disk] = restored;
            Some(())
        })?;
        self.note_restore(node, clock::now_ms() - taken_ms);
        tracing::info!("restored {target} of node {node}");
        Some(())
    }

    /// Notes that a node starts with logs that are `age_ms` old.
    fn note_restore(&self, node: NodeId, age_ms: u64) {
        self.note_loss(node, true);
        self.health.borrow_mut().may_have_strays = true;
        // The copy can bring back damage that was repaired since.
        let may_be_corrupt = self.health.borrow().corrupted.contains(&node);
        self.health.borrow_mut().needs_scrub |= may_be_corrupt;
        for topic in 0..self.plan.topics.len() {
            self.note_lag(topic, age_ms as i64 + 30_000);
        }
    }

    /// The disk of the node's log of a partition, and the log's path there.
    pub(super) fn find_log(&self, node: NodeId, topic: &str, partition: usize) -> Option<(DiskId, String)> {
        let path = format!("{DATA}/{topic}-{partition}");
        let mut disks =
            self.node(node, |node| node.log_mounts.clone()).into_iter().map(|mount| self.disk(node, &mount));
        disks.find(|disk| os::with(|kernel| kernel.disks[*disk].find(&path).is_ok())).map(|disk| (disk, path))
    }

    async fn damage(&'static self, node: NodeId, place: Place, damage: Damage) -> Option<()> {
        let _hold = self.stop(node).await;
        let (topic, partition) = self.locate(place)?;
        let (disk, path) = self.find_log(node, &topic, partition)?;
        let mut random = Random::new(self.draw(Random::next));
        let file = os::with(|kernel| apply(&mut kernel.disks[disk], &path, damage, &mut random))?;
        tracing::info!("damaged {file} of node {node}");
        if damage != Damage::RemoveDerivedFiles {
            self.note_loss(node, true);
        }
        if damage == Damage::RemoveLog {
            self.note_abandoned_copies(node);
        }
        if damage == Damage::ChangeByte {
            self.note_corruption(node);
        }
        Some(())
    }

    /// Notes that a node has wrong or unreadable bytes, which perhaps only the scrubber finds.
    pub(super) fn note_corruption(&self, node: NodeId) {
        let mut health = self.health.borrow_mut();
        health.corrupted.insert(node);
        health.needs_scrub = true;
    }

    /// The copy of a move becomes a stray if its source is removed, because no other log of that node has its records.
    fn note_abandoned_copies(&self, node: NodeId) {
        let entries = self.log_directory_entries(node);
        for (id, name) in &entries {
            let log = name.strip_suffix("-future").and_then(|name| name.rsplit_once('.'));
            let Some((topic, partition)) = log.and_then(|(log, _)| log.rsplit_once('-')) else { continue };
            // The copy's name has only the beginning of a long topic name.
            let is_source =
                |name: &String| name.starts_with(topic) && name.ends_with(&format!("-{partition}"));
            if !entries.values().any(is_source) {
                self.health.borrow_mut().abandoned_copies.insert(*id);
            }
        }
    }

    /// The names in a node's log directories, by an identity that a rename keeps.
    pub(super) fn log_directory_entries(&self, node: NodeId) -> BTreeMap<(DiskId, InodeId), String> {
        let mut entries = BTreeMap::new();
        for id in self.disks(node).into_values() {
            os::with(|kernel| {
                let disk = &kernel.disks[id];
                for name in disk.list(DATA) {
                    entries.insert((id, disk.find(&format!("{DATA}/{name}")).expect("it is listed")), name);
                }
            });
        }
        entries
    }

    async fn delete_files(&'static self, node: NodeId, place: Place, duration_ms: u64) -> Option<()> {
        let (topic, partition) = self.locate(place)?;
        let (disk, path) = self.find_log(node, &topic, partition)?;
        self.note_loss(node, true);
        os::with(|kernel| apply(&mut kernel.disks[disk], &path, Damage::RemoveLog, &mut kernel.random))?;
        self.note_abandoned_copies(node);
        clock::sleep(duration_ms).await;
        if self
            .run(ADMIN, &format!("log-dirs --restore --broker {}:{BROKER_PORT}", address(node)))
            .await
            .is_err()
        {
            self.stop(node).await;
        }
        Some(())
    }
}

fn copy_log(source: &Disk, from: &str, target: &mut Disk, to: &str) -> os::Result<()> {
    let log = source.find(from)?;
    let directory = target.create(target.resolve(ROOT, to)?, true, source.inode(log).modified_ms)?;
    for (name, file) in source.entries(log)? {
        let file = source.inode(*file);
        let copy = target.create((directory, name), file.entries.is_some(), file.modified_ms)?;
        if target.write(copy, 0, &file.content.to_vec(), file.modified_ms)? < file.content.length() {
            return Err(libc::ENOSPC);
        }
    }
    target.sync_all();
    Ok(())
}

/// Damages the log at `path`, and returns the name of what it has changed.
pub(super) fn apply(disk: &mut Disk, path: &str, damage: Damage, random: &mut Random) -> Option<String> {
    /// A byte of the first batch's records, which its CRC covers.
    const POSITION: usize = wire::batch::HEADER_BYTES + 2;

    let directory = disk.find(path).ok()?;
    let names = disk.list(path);
    let length =
        |name: &String| disk.lookup((directory, name)).map_or(0, |file| disk.inode(file).content.length());
    let segments = Vec::from_iter(
        names.iter().filter(|name| name.ends_with(".log") && length(name) > POSITION).cloned(),
    );
    let is_derived =
        |name: &&String| ["index", ".snapshot", "-checkpoint"].iter().any(|end| name.ends_with(end));
    let changed = match damage {
        Damage::ChangeByte | Damage::RemoveSegment => vec![random.pick_any(&segments)?],
        Damage::RemoveDerivedFiles => {
            names.iter().filter(is_derived).filter(|_| random.percent(50)).cloned().collect()
        }
        Damage::RemoveLog => names,
    };
    for name in &changed {
        if damage == Damage::ChangeByte {
            let file = disk.lookup((directory, name)).ok()?;
            let (byte, modified_ms) =
                (disk.inode(file).content.to_vec()[POSITION], disk.inode(file).modified_ms);
            disk.write(file, POSITION, &[!byte], modified_ms).ok()?;
            disk.sync(file);
        } else {
            disk.remove((directory, name), false).ok()?;
        }
    }
    disk.sync(directory);
    if damage == Damage::RemoveLog {
        let name = disk.resolve(ROOT, path).ok()?;
        disk.remove(name, true).ok()?;
        disk.sync(name.0);
    }
    Some(format!("{path}/{}", changed.first()?))
}
