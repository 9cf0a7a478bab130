//! Waits until the cluster, its clients and `plimsoll status` agree that everything works.

use std::collections::BTreeMap;

use crate::check::{Kind, report};
use crate::os::clock;
use crate::plan::{Protocol, Role};
use crate::world::World;

/// It allows for the longest rebalance timeout that is drawn, and for the scrubber.
const RECOVERY_MS_MAX: u64 = 420_000;
/// A problem leaves `status` within this time.
const STATUS_MS_MAX: u64 = 60_000;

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
            clock::sleep(10_000).await;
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
