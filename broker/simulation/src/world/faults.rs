//! Faults of processes, links, clocks and disks. Each returns `None` if it has had no effect.

use futures::future::join_all;

use super::nodes::{Hold, STORE};
use super::{ADMIN, CLIENTS, OBSERVER, World, address, within};
use crate::check::{Kind, report};
use crate::network;
use crate::os::disk::{BLOCK_BYTES, Disk, Survival};
use crate::os::{self, DiskId, clock};
use crate::plan::{Fault, NodeId};

/// After this long with full disks, reads and commits must work.
const SETTLED_MS: u64 = 30_000;
/// How long a stop waits for a producer to send several batches.
const PIPELINE_MS_MAX: u64 = 20_000;
/// The time that a node gets to append and replicate them.
const APPEND_MS: u64 = 500;

pub(super) fn change_disk<T>(disk: DiskId, change: impl FnOnce(&mut Disk) -> T) -> T {
    os::with(|kernel| change(&mut kernel.disks[disk]))
}

pub(super) fn effect(has_effect: bool) -> Option<()> {
    if has_effect { Some(()) } else { None }
}

/// Holds the packets of these links until it is dropped.
struct Cuts(Vec<(usize, usize)>);

impl Cuts {
    fn new(links: Vec<(usize, usize)>) -> Self {
        links
            .iter()
            .for_each(|(from, to)| network::change_link(address(*from), address(*to), |link| link.cuts += 1));
        Self(links)
    }
}

impl Drop for Cuts {
    fn drop(&mut self) {
        self.0
            .iter()
            .for_each(|(from, to)| network::change_link(address(*from), address(*to), |link| link.cuts -= 1));
    }
}

/// A machine without power, until it is dropped.
pub(super) struct Off {
    _cuts: Cuts,
    _hold: Hold,
}

impl World {
    pub(super) async fn inject(
        &'static self,
        fault: &Fault,
        nodes: &[NodeId],
        duration_ms: u64,
    ) -> Option<()> {
        nodes.first()?;
        if *fault == Fault::SecondProcess {
            // This is no disturbance, because neither the node nor a client may notice it.
            let started = join_all(nodes.iter().map(|node| self.start_second_process(*node))).await;
            return started.into_iter().flatten().next();
        }
        let mut affected = nodes.to_vec();
        if let Fault::Cut(other) = fault {
            affected.extend(self.resolve(*other));
        }
        let is_of_links = matches!(fault, Fault::Isolate { .. } | Fault::Cut(_) | Fault::SlowLinks { .. });
        let is_of_store = matches!(fault, Fault::StallStore | Fault::FailStore | Fault::FillStore);
        // A controller cannot tell a fault of its own links from one of the brokers.
        if is_of_store || (is_of_links && affected.iter().any(|node| self.is_controller(*node))) {
            affected = self.plan.cluster.nodes();
        }
        let nodes_keep_working = matches!(fault, Fault::SkewClock { .. } | Fault::BadSectors { .. });
        let disturbance = self.disturb(if nodes_keep_working { &[] } else { &affected });
        let store = self.disk(ADMIN, STORE);
        match fault {
            Fault::Fill { left_kib, risk } => self.fill(nodes, *left_kib, risk.as_deref(), duration_ms).await,
            Fault::BadSectors { place, sectors } => {
                self.break_sectors(disturbance, nodes[0], *place, *sectors, duration_ms).await
            }
            Fault::StopUnanswered => self.stop_unanswered(nodes, duration_ms).await,
            Fault::StallStore => stall(store, false, duration_ms).await,
            Fault::FailStore => fail(store, u64::MAX, duration_ms).await,
            Fault::FillStore => take_space(store, Some(0), duration_ms).await,
            _ => join_all(nodes.iter().map(|node| self.inject_into(fault, *node, duration_ms)))
                .await
                .into_iter()
                .flatten()
                .next(),
        }
    }

    async fn inject_into(&'static self, fault: &Fault, node: NodeId, duration_ms: u64) -> Option<()> {
        let process = self.process(node);
        let others = || self.plan.cluster.nodes().into_iter().filter(move |other| *other != node);
        let disk = |number: usize| {
            self.disks(node).into_values().collect::<Vec<_>>().into_iter().cycle().nth(number)
        };
        let lasts = clock::sleep(duration_ms);
        match *fault {
            Fault::Kill | Fault::Stop => {
                let _hold = if *fault == Fault::Kill { self.kill(node) } else { self.stop(node).await };
                lasts.await;
                process?;
            }
            Fault::Reboot => {
                let _hold = self.stop(node).await;
                self.disks(node).into_values().for_each(|disk| change_disk(disk, Disk::sync_all));
                let _off = self.switch_off(node, Survival::Nothing);
                lasts.await;
            }
            Fault::PowerLoss(survival) => {
                let _off = self.switch_off(node, survival);
                lasts.await;
            }
            Fault::Pause => {
                let process = process?;
                os::with(|kernel| kernel.pause(process));
                lasts.await;
                os::with(|kernel| kernel.resume(process));
            }
            Fault::Isolate { inbound, outbound, from_clients } => {
                let links = others()
                    .chain(from_clients.then_some(CLIENTS))
                    .flat_map(|other| [(inbound, (other, node)), (outbound, (node, other))]);
                let _cuts = Cuts::new(links.filter(|(is_cut, _)| *is_cut).map(|(_, link)| link).collect());
                lasts.await;
            }
            Fault::Cut(other) => {
                let cuts = Cuts::new(
                    self.resolve(other)
                        .into_iter()
                        .filter(|other| *other != node)
                        .map(|other| (node, other))
                        .collect(),
                );
                cuts.0.first()?;
                lasts.await;
            }
            Fault::SlowLinks { delay_ms } => {
                let slow = |change: fn(u64, u64) -> u64| {
                    for other in others().chain([CLIENTS]) {
                        network::change_link(address(other), address(node), |link| {
                            link.extra_delay_ms = change(link.extra_delay_ms, delay_ms)
                        });
                    }
                };
                slow(u64::saturating_add);
                lasts.await;
                slow(u64::saturating_sub);
            }
            Fault::ResetConnections => effect(network::reset(address(node), true) > 0)?,
            Fault::SkewClock { skew_ms } => {
                self.records.borrow_mut().note_skew(skew_ms);
                clock::set_skew(node, skew_ms);
                lasts.await;
                clock::set_skew(node, 0);
            }
            Fault::StallDisk { disk: number, only_syncs } => {
                stall(disk(number)?, only_syncs, duration_ms).await?
            }
            Fault::FailDisk { disk: number, operations } => {
                fail(disk(number)?, operations, duration_ms).await?;
                // A directory that has gone offline returns with a restart.
                self.stop(node).await;
            }
            Fault::FailSyncs { disk: number, ref suffix } => {
                self.fail_syncs(node, disk(number)?, suffix, duration_ms).await?
            }
            _ => self.lose_data(fault, node, duration_ms).await?,
        }
        Some(())
    }

    /// The clients hear nothing from the nodes until these start again, and then find their connections reset.
    async fn stop_unanswered(&'static self, nodes: &[NodeId], duration_ms: u64) -> Option<()> {
        let _cuts = Cuts::new(nodes.iter().map(|node| (*node, CLIENTS)).collect());
        let pipelines = || nodes.iter().map(|node| self.nodes.borrow()[node].pipelines).sum::<u64>();
        let before = pipelines();
        within(PIPELINE_MS_MAX, self.until(|| pipelines() > before)).await?;
        clock::sleep(APPEND_MS).await;
        let _holds = join_all(nodes.iter().map(|node| self.stop(*node))).await;
        clock::sleep(duration_ms).await;
        nodes.iter().for_each(|node| network::reset_between(address(CLIENTS), address(*node)));
        Some(())
    }

    /// Ends the node's process and connections without a word to its peers, and undoes what it has not synced.
    pub(super) fn switch_off(&'static self, node: NodeId, survival: Survival) -> Off {
        network::reset(address(node), false);
        let hold = self.kill(node);
        self.boot(node);
        let mut has_lost = false;
        for (mount, disk) in self.disks(node) {
            // Once the cluster has been whole after a failed sync, its pages must have been written again.
            let was_unwritten =
                change_disk(disk, Disk::evict) && self.health.borrow().unwritten.contains(&node);
            let was_dirty = os::with(|kernel| kernel.disks[disk].lose_power(survival, &mut kernel.random));
            let has_changed = was_unwritten || was_dirty;
            has_lost |= has_changed && Some(mount) != self.metadata_mount(node);
        }
        if has_lost {
            self.note_loss(node, true);
            self.health.borrow_mut().torn.insert(node);
        }
        let hosts = self.plan.cluster.nodes().into_iter().chain([ADMIN, CLIENTS, OBSERVER]);
        Off { _cuts: Cuts::new(hosts.map(|other| (other, node)).collect()), _hold: hold }
    }

    async fn fill(
        &'static self,
        nodes: &[NodeId],
        left_kib: Option<u64>,
        risk: Option<&str>,
        duration_ms: u64,
    ) -> Option<()> {
        self.health.borrow_mut().full_disks += 1;
        let disks = nodes.iter().flat_map(|node| self.disks(*node).into_values());
        let filled = join_all(disks.map(|disk| take_space(disk, left_kib, duration_ms)));
        let attended = async {
            clock::sleep(duration_ms.min(SETTLED_MS)).await;
            if duration_ms >= 2 * SETTLED_MS
                && let Err(error) = self.probe(SETTLED_MS, None).await
                && self.health.borrow().events_since_whole == 1
            {
                report(Kind::UnservedWhileFull, error);
            }
            if let Some(risk) = risk {
                self.free(risk).await;
            }
        };
        let (filled, ()) = tokio::join!(filled, attended);
        self.health.borrow_mut().full_disks -= 1;
        filled.into_iter().flatten().next()
    }
}

async fn stall(disk: DiskId, only_syncs: bool, duration_ms: u64) -> Option<()> {
    let until_ms = clock::now_ms() + duration_ms;
    change_disk(disk, |disk| {
        let stalled = if only_syncs {
            &mut disk.behavior.syncs_stalled_until_ms
        } else {
            &mut disk.behavior.stalled_until_ms
        };
        *stalled = until_ms.max(*stalled);
    });
    while_observed(disk, duration_ms).await
}

async fn fail(disk: DiskId, operations: u64, duration_ms: u64) -> Option<()> {
    change_disk(disk, |disk| disk.behavior.failing = operations);
    let effect = while_observed(disk, duration_ms).await;
    change_disk(disk, |disk| disk.behavior.failing = 0);
    effect
}

/// Lets another program take all but `left_kib` of a disk, or with `None` all its inodes.
async fn take_space(disk: DiskId, left_kib: Option<u64>, duration_ms: u64) -> Option<()> {
    let (blocks, inodes) = change_disk(disk, |disk| {
        let taken = left_kib.map_or((0, disk.free_inodes()), |left_kib| {
            (disk.free_blocks().saturating_sub((left_kib << 10) / BLOCK_BYTES as u64), 0)
        });
        disk.foreign_blocks += taken.0;
        disk.foreign_inodes += taken.1;
        taken
    });
    let effect = while_observed(disk, duration_ms).await;
    change_disk(disk, |disk| {
        disk.foreign_blocks = disk.foreign_blocks.saturating_sub(blocks);
        disk.foreign_inodes = disk.foreign_inodes.saturating_sub(inodes);
    });
    effect
}

/// Waits, and tells whether an operation on the disk has failed or stalled meanwhile.
async fn while_observed(disk: DiskId, duration_ms: u64) -> Option<()> {
    let before = change_disk(disk, |disk| disk.failures);
    clock::sleep(duration_ms).await;
    effect(change_disk(disk, |disk| disk.failures) != before)
}
