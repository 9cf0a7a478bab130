//! Follows the cluster's metadata, decides when the cluster is whole, and attends to what needs an operator.

use super::nodes::DATA;
use super::settling::Steadiness;
use super::view::View;
use super::{ADMIN, BROKER_PORT, OBSERVER, World, address};
use crate::clients::session::Session;
use crate::os::{self, clock};

const INTERVAL_MS: u64 = 2000;
/// After this long without an event, every broker's metadata shows its consequences.
const QUIET_MS: u64 = 12_000;
/// The scrubber's first pass begins within a minute of a start.
const SCRUBBED_MS: u64 = 75_000;
const ATTENTION_INTERVAL_MS: u64 = 20_000;

impl World {
    pub(super) async fn watch(&'static self) {
        let mut session = Session::new(self, OBSERVER, None);
        session.client.timeout_ms = 1000;
        let mut in_sync_ms = vec![clock::now_ms(); self.plan.topics.len()];
        let mut attended_ms = 0;
        let mut steadiness = Steadiness::default();
        loop {
            let view = session.metadata(self.brokers()[0], true).await;
            self.follow_settling(&mut steadiness, view.as_ref());
            for (index, topic) in self.plan.topics.iter().enumerate() {
                let partitions = view.as_ref().and_then(|view| view.topics.get(&topic.name));
                if partitions.is_some_and(|partitions| partitions.iter().all(|it| it.is_whole())) {
                    in_sync_ms[index] = clock::now_ms();
                } else {
                    self.note_lag(index, (clock::now_ms() - in_sync_ms[index] + INTERVAL_MS) as i64);
                }
            }
            if let Some(view) = view {
                self.view.replace(view.clone());
                self.placements.borrow_mut().note(clock::now_ms(), view.clone());
                if !self.health.borrow().is_whole && self.is_quiet_for(QUIET_MS) {
                    if self.lack(&view).await.is_none() && self.is_quiet_for(QUIET_MS) {
                        self.note_whole();
                    } else if clock::now_ms() >= attended_ms + ATTENTION_INTERVAL_MS {
                        attended_ms = clock::now_ms();
                        self.attend(&mut session, &view).await;
                    }
                }
            }
            clock::sleep(INTERVAL_MS).await;
        }
    }

    fn is_quiet_for(&self, duration_ms: u64) -> bool {
        let health = self.health.borrow();
        health.events == 0 && clock::now_ms() >= health.last_event_ms + duration_ms
    }

    /// What keeps the cluster from being whole.
    pub(super) async fn lack(&self, view: &View) -> Option<String> {
        if view.brokers.len() < self.plan.cluster.brokers.len() {
            return Some(format!("only brokers {:?} are unfenced", view.brokers));
        }
        if let Some(topic) = self
            .plan
            .topics
            .iter()
            .find(|topic| view.topics.get(&topic.name).map(Vec::len) != Some(topic.partitions.len()))
        {
            return Some(format!("{:.20} or one of its partitions is missing", topic.name));
        }
        if let Some((topic, partition, assignment)) =
            view.partitions().find(|(.., assignment)| !assignment.is_whole())
        {
            return Some(format!("{topic:.20}-{partition} has {assignment:?}"));
        }
        if self.health.borrow().needs_scrub && !self.is_quiet_for(SCRUBBED_MS) {
            return Some("the scrubber has not finished".to_owned());
        }
        if self.health.borrow().losers.is_empty() && !self.health.borrow().may_have_restored_damage {
            return None;
        }
        let Some(status) = self.status().await else { return Some("`status` fails".to_owned()) };
        let damaged = status["brokers"].as_array()?.iter().find(|broker| broker["damaged_replicas"] != 0)?;
        Some(format!("broker {} has damaged replicas", damaged["id"]))
    }

    /// Creates missing topics. Where the plan allows a loss, it accepts that, as the manual tells an operator to.
    async fn attend(&self, session: &mut Session, view: &View) {
        for (index, topic) in self.plan.topics.iter().enumerate() {
            match view.topics.get(&topic.name) {
                None => drop(self.create_topic(index).await),
                Some(partitions) if partitions.len() < topic.partitions.len() => {
                    self.add_partitions(session, index).await
                }
                Some(_) => {}
            }
        }
        for (topic, partition, assignment) in view.partitions() {
            if !self.may_lose(topic) {
                if let Some(leader) = assignment.leader
                    && self.has_lost_uncommitted(leader, topic, partition).await
                {
                    self.drop_damaged(leader, topic, partition, "").await;
                }
                continue;
            }
            if assignment.leader.is_none() {
                let _ = self.admin(&format!("partition elect {topic}-{partition} --unclean --yes")).await;
            }
            for node in
                assignment.replicas.iter().filter(|node| self.is_marked_damaged(**node, topic, partition))
            {
                self.drop_damaged(*node, topic, partition, "--force").await;
            }
        }
    }

    async fn drop_damaged(&self, node: usize, topic: &str, partition: usize, options: &str) {
        let broker = format!("{}:{BROKER_PORT}", address(node));
        let line = format!("log-dirs --drop-damaged {topic}-{partition} {options} --broker {broker}");
        let _ = self.run(ADMIN, &line).await;
    }

    /// Whether `leader` cannot repair records that no client knows as committed. It may have had their only copy, and
    /// followers cannot pass them.
    async fn has_lost_uncommitted(&self, leader: usize, topic: &str, partition: usize) -> bool {
        if !self.is_marked_damaged(leader, topic, partition) {
            return false;
        }
        let line = format!("log-dirs --json --broker {}:{BROKER_PORT}", address(leader));
        let output = self.run(ADMIN, &line).await.unwrap_or_default();
        let report: serde_json::Value = serde_json::from_str(&output).unwrap_or_default();
        let index = self.plan.topics.iter().position(|it| it.name == topic);
        let committed = index.map_or(0, |index| self.records.borrow().known_end((index, partition)));
        report["damaged"].as_array().into_iter().flatten().any(|damage| {
            damage["partition"] == format!("{topic}-{partition}")
                && damage["state"] == "unrepairable"
                && damage["offsets"][0].as_i64().is_some_and(|first| first >= committed)
        })
    }

    fn is_marked_damaged(&self, node: usize, topic: &str, partition: usize) -> bool {
        let Some((disk, _)) = self.find_log(node, topic, partition) else { return false };
        let names = os::with(|kernel| kernel.disks[disk].list(&format!("{DATA}/{topic}-{partition}")));
        names.iter().any(|name| name.contains("damage"))
    }
}
