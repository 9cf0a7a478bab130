//! Waits until the cluster, its clients and `plimsoll status` agree that everything works.

use std::collections::BTreeMap;

use crate::check::{Kind, report};
use crate::os::clock;
use crate::plan::{NodeId, Protocol, Role};
use crate::world::{ADMIN, BROKER_PORT, World, address};

/// It allows for the longest rebalance timeout that is drawn, and for the scrubber.
const RECOVERY_MS_MAX: u64 = 420_000;
/// A problem leaves `status` within this time.
const STATUS_MS_MAX: u64 = 60_000;

/// The broker and path of a stray that is among the problems of `status`.
fn reported_stray(status: &serde_json::Value) -> Option<(NodeId, String)> {
    status["problems"].as_array()?.iter().find_map(|problem| {
        let mut words = problem.as_str()?.split(' ');
        Some((words.nth(1)?.parse().ok()?, words.find(|word| word.ends_with("-stray"))?.to_owned()))
    })
}

impl World {
    pub(super) async fn recover(&self) -> Result<(), String> {
        let began_ms = clock::now_ms();
        while let Some(lack) = self
            .lack_of_cluster()
            .await
            .or_else(|| self.lack_of_clients(began_ms))
            .or_else(|| self.lack_of_groups())
        {
            if clock::now_ms() > began_ms + RECOVERY_MS_MAX {
                let problems = self.status().await.map(|status| status["problems"].to_string());
                return Err(format!("{lack}; `status` has {problems:.300?}"));
            }
            self.delete_reported_strays().await;
            clock::sleep(2000).await;
        }
        let recovered_ms = clock::now_ms();
        loop {
            let status = self.status().await;
            // The producers do fill a small disk within an hour.
            let is_forecast = |problem: &serde_json::Value| {
                problem.as_str().is_some_and(|text| text.contains("is filling fast"))
            };
            if status
                .as_ref()
                .and_then(|status| status["problems"].as_array())
                .is_some_and(|all| all.iter().all(is_forecast))
            {
                return Ok(());
            }
            if clock::now_ms() > recovered_ms + STATUS_MS_MAX {
                report(
                    Kind::StatusWrong,
                    format!("{:.300?}", status.map(|status| status["problems"].to_string())),
                );
                return Ok(());
            }
            self.delete_reported_strays().await;
            clock::sleep(10_000).await;
        }
    }

    /// Does what `status` asks for after a fault that leaves strays. Their records must be among those that may be lost.
    async fn delete_reported_strays(&self) {
        if !self.health.borrow().may_have_strays {
            return;
        }
        while let Some((broker, path)) = self.status().await.as_ref().and_then(reported_stray) {
            let line = format!("log-dirs --delete-stray {path} --broker {}:{BROKER_PORT}", address(broker));
            if self.run(ADMIN, &line).await.is_err() {
                return;
            }
        }
    }

    async fn lack_of_cluster(&self) -> Option<String> {
        if self.health.borrow().is_whole {
            return None;
        }
        let view = self.view.borrow().clone();
        let has_losers = !self.health.borrow().losers.is_empty();
        let lack = if has_losers { None } else { self.lack(&view).await };
        Some(lack.unwrap_or_else(|| {
            format!("the cluster is not whole: {:.300?}", view.partitions().find(|(.., it)| !it.is_whole()))
        }))
    }

    /// Whether a client's group can become stable. A member with a rebalance timeout of 0 need never get a partition.
    fn can_settle(&self, client: usize) -> bool {
        let Role::Member { group: own, .. } = self.plan.clients[client].role else { return true };
        !self.plan.clients.iter().any(
            |other| matches!(other.role, Role::Member { group, rebalance_timeout_ms: 0, .. } if group == own),
        )
    }

    fn lack_of_clients(&self, since_ms: u64) -> Option<String> {
        let clients = self.clients.borrow();
        let (id, _) = clients
            .succeeded_ms
            .iter()
            .find(|(id, succeeded_ms)| **succeeded_ms < since_ms && self.can_settle(id.0))?;
        Some(format!(
            "client {id:?}, a {:?}, does not work. Its last error is {:?}",
            self.plan.clients[id.0].role,
            clients.last_errors.get(id)
        ))
    }

    /// Every partition of a group's topic needs an owner, and only one unless it is shared.
    fn lack_of_groups(&self) -> Option<String> {
        let mut owners = BTreeMap::<_, Vec<i32>>::new();
        for (id, partitions) in &self.clients.borrow().assignments {
            let client = &self.plan.clients[id.0];
            if let Role::Member { group, protocol, .. } = client.role
                && self.can_settle(id.0)
            {
                owners
                    .entry((group, client.topic, protocol == Protocol::Share))
                    .or_default()
                    .extend(partitions);
            }
        }
        for ((group, topic, is_shared), mut owned) in owners {
            owned.sort_unstable();
            if is_shared {
                owned.dedup();
            }
            if owned != Vec::from_iter(0..self.plan.topics[topic].partitions.len() as i32) {
                return Some(format!("the members of group{group} own partitions {owned:.100?}"));
            }
        }
        None
    }
}
