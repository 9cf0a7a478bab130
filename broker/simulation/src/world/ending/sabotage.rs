//! Breaks a rule behind the checks' backs, in a run whose plan asks for that. The clients do some of it themselves.

use crate::check::Kind;
use crate::clients::committer;
use crate::clients::session::Session;
use crate::network;
use crate::os::disk::ROOT;
use crate::os::process::{self, KILLED};
use crate::os::{self, clock};
use crate::world::nodes::DATA;
use crate::world::{CLIENTS, OBSERVER, World, address};

impl World {
    pub(super) async fn sabotage_cluster(&'static self) {
        let Some(kind) = self.plan.sabotage else { return };
        let broker = self.plan.cluster.brokers[0];
        let server = self.process(broker).expect("a plan with a sabotage leaves its nodes running");
        match kind {
            Kind::Unanswered | Kind::Fenced => {
                os::with(|kernel| kernel.pause(server));
                clock::sleep(40_000).await;
                os::with(|kernel| kernel.resume(server));
            }
            Kind::NotRecovered => {
                network::change_link(address(CLIENTS), address(broker), |link| link.cuts += 1)
            }
            Kind::StatusWrong => {
                let disk = self.disk(broker, &self.plain_log_mounts(broker)[0]);
                os::with(|kernel| {
                    kernel.disks[disk].foreign_blocks =
                        kernel.disks[disk].free_blocks() - kernel.disks[disk].blocks / 14
                });
            }
            Kind::Refused => drop(self.admin("config set cluster message.max.bytes=1").await),
            Kind::FaultSpreads => {
                let disk = self.disk(broker, &self.plain_log_mounts(broker)[0]);
                os::with(|kernel| kernel.disks[disk].behavior.failing = u64::MAX);
                clock::sleep(5000).await;
                os::with(|kernel| kernel.disks[disk].behavior.failing = 0);
            }
            Kind::SecondWriter => {
                for disk in self.disks(broker).into_values() {
                    os::with(|kernel| kernel.disks[disk].forget_locks());
                }
                self.start_second_process(broker).await;
            }
            Kind::Exit => os::with(|kernel| kernel.end_process(server, KILLED)),
            Kind::Panic => drop(process::spawn(broker, || panic!("a sabotage"))),
            Kind::Spin => drop(process::spawn(broker, || {
                loop {
                    std::thread::yield_now();
                }
            })),
            _ => {}
        }
    }

    pub(super) fn sabotage_probe(&self, duration_ms: u64) {
        if self.sabotages(Kind::UnservedWhileFull) {
            let (from, to) = (address(OBSERVER), address(self.plan.cluster.brokers[0]));
            network::change_link(from, to, |link| link.cuts += 1);
            tokio::task::spawn_local(async move {
                clock::sleep(duration_ms + 1000).await;
                network::change_link(from, to, |link| link.cuts -= 1);
            });
        }
    }

    pub(super) async fn sabotage_offsets(&self, session: &mut Session) {
        if self.sabotages(Kind::ChangedByRestart) {
            let key = self.offsets.borrow().keys().remove(0);
            committer::commit(session, &key).await;
        }
    }

    pub(super) fn sabotage_files(&self) {
        let Some((disk, path)) = self.find_log(self.plan.cluster.brokers[0], &self.plan.topics[0].name, 0)
        else {
            return;
        };
        os::with(|kernel| {
            let disk = &mut kernel.disks[disk];
            if self.sabotages(Kind::ReplicasDiffer) {
                disk.truncate(disk.find(&format!("{path}/{:020}.log", 0))?, 0, 0);
            } else if self.sabotages(Kind::Stray) {
                disk.create(disk.resolve(ROOT, &format!("{DATA}/other-0.1-stray"))?, true, 0)?;
            }
            os::Result::Ok(())
        })
        .expect("the plan of a sabotage has such a log");
    }
}
