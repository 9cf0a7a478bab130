//! The broker connections and requests that `plimsoll rebuild-topics` uses.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::client::Admin;
use anyhow::{Context as _, ensure};
use wire::ids::TopicId;

use crate::api::broker::strays::{StrayCommand, StrayLog};
use crate::cli::broker_client::BrokerClient;

/// The time that brokers get to recover the logs of one topic.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct Brokers<'a>(BTreeMap<i32, BrokerClient<'a>>);

impl<'a> Brokers<'a> {
    /// Connects to every registered broker, because any of them could have the most complete log.
    pub(super) async fn connect(admin: &'a Admin, allow_missing: bool) -> anyhow::Result<Self> {
        let mut clients = BTreeMap::new();
        for broker in admin.cluster().await?.brokers {
            let id = broker.id.0;
            match connect(admin, &broker.address, allow_missing).await {
                Ok(client) => drop(clients.insert(id, client)),
                Err(error) if allow_missing => eprintln!("skipping broker {id}: {error:#}"),
                Err(error) => {
                    let advice = "bring it back, or pass --allow-missing to go on without its logs";
                    return Err(error.context(format!("broker {id} is unavailable; {advice}")));
                }
            }
        }
        println!("reading stray logs on brokers {:?}", Vec::from_iter(clients.keys()));
        Ok(Self(clients))
    }

    pub(super) async fn strays(&self) -> anyhow::Result<Vec<StrayLog>> {
        let mut strays = Vec::new();
        for broker in self.0.keys() {
            strays.extend(self.send(*broker, StrayCommand::List).await?);
        }
        Ok(strays)
    }

    pub(super) fn ids(&self) -> Vec<i32> {
        self.0.keys().copied().collect()
    }

    /// The partitions that are in remote storage but not in the metadata. Tries each broker in turn, because some
    /// may have no remote storage configured or run an older release.
    pub(super) async fn stored(&self, topic_id: Option<&str>) -> anyhow::Result<Vec<StrayLog>> {
        let mut result = Ok(Vec::new());
        for broker in self.0.keys() {
            match self.send(*broker, StrayCommand::ListStored { topic_id: topic_id.map(str::to_owned) }).await
            {
                Ok(stored) if !stored.is_empty() => return Ok(stored),
                Err(error) if !format!("{error:#}").contains("unknown variant") => result = Err(error),
                _ => {}
            }
        }
        result
    }

    /// Some entries of `strays` exist only as plans to restore a replica from remote storage. This has their brokers
    /// create them as stray logs of `topic`, and returns the new logs together with the entries that were already on
    /// disk.
    pub(super) async fn create_planned(
        &self,
        topic: &str,
        strays: Vec<StrayLog>,
    ) -> anyhow::Result<Vec<StrayLog>> {
        let mut all = Vec::new();
        for stray in strays {
            let (Some(_), Some(topic_id)) = (&stray.stored, stray.topic_id.clone()) else {
                all.push(stray);
                continue;
            };
            let command = StrayCommand::CreateFromStored {
                topic_id,
                topic: topic.to_owned(),
                partition: stray.partition,
            };
            all.extend(self.send(stray.broker, command).await?);
        }
        Ok(all)
    }

    /// Asks the brokers where each stray log ends, and returns the logs with their `end` field set.
    pub(super) async fn inspect(&self, strays: Vec<StrayLog>) -> anyhow::Result<Vec<StrayLog>> {
        let mut inspected = Vec::new();
        for StrayLog { broker, path, .. } in strays {
            inspected.extend(self.send(broker, StrayCommand::Inspect { path }).await?);
        }
        Ok(inspected)
    }

    pub(super) async fn forget_remote_records(&self, strays: &[StrayLog]) -> anyhow::Result<()> {
        for stray in strays.iter().filter(|stray| stray.has_remote_records) {
            self.send(stray.broker, StrayCommand::ForgetRemote { path: stray.path.clone() }).await?;
        }
        Ok(())
    }

    pub(super) async fn set_topic_id(&self, strays: &[StrayLog], topic_id: TopicId) -> anyhow::Result<()> {
        let topic_id = topic_id.to_string();
        for stray in strays.iter().filter(|stray| stray.topic_id.as_ref() != Some(&topic_id)) {
            let command = StrayCommand::SetTopicId { path: stray.path.clone(), topic_id: topic_id.clone() };
            self.send(stray.broker, command).await?;
        }
        Ok(())
    }

    /// Waits until the brokers no longer list any log in `adopted` as a stray log.
    pub(super) async fn wait_for_adoption(&self, adopted: &[StrayLog]) -> anyhow::Result<()> {
        let deadline = tokio::time::Instant::now() + ADOPTION_TIMEOUT;
        let is_pending =
            |stray: &StrayLog| adopted.iter().any(|it| it.broker == stray.broker && it.path == stray.path);
        while let Some(StrayLog { broker, path, .. }) = self.strays().await?.into_iter().find(is_pending) {
            ensure!(
                tokio::time::Instant::now() < deadline,
                "broker {broker} has not adopted {} yet: see its log. It waits while an offline or removed log directory \
                 may have the partition's later records. To give those up, take the directory out of log.dirs, \
                 and set unclean.leader.election.enable=true on the topic",
                path.display()
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    async fn send(&self, broker: i32, command: StrayCommand) -> anyhow::Result<Vec<StrayLog>> {
        let client = self.0.get(&broker).with_context(|| format!("broker {broker} is not registered"))?;
        client.on_strays(&command).await.with_context(|| format!("broker {broker}"))
    }
}

async fn connect<'a>(
    admin: &'a Admin,
    address: &str,
    allow_missing: bool,
) -> anyhow::Result<BrokerClient<'a>> {
    let client = BrokerClient::at(admin, address).await?;
    for directory in client.report().await?.directories {
        let is_readable = matches!(directory.state.as_str(), "online" | "saturated");
        ensure!(is_readable || allow_missing, "{} is {}", directory.path.display(), directory.state);
    }
    Ok(client)
}
