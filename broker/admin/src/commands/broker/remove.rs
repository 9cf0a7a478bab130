//! `plimsoll broker remove`

use anyhow::{Context as _, ensure};
use clap::Args;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::UnregisterBrokerRequest;
use security::acl::Operation;
use serde_json::json;
use wire::ids::BrokerId;

use crate::client::{Admin, Guarded, Peer, Route, check};
use crate::commands::arguments;
use crate::terminal::{Consent, Output, count};

#[derive(Debug, Args)]
pub struct Remove {
    /// The broker's node.id.
    #[arg(value_parser = arguments::broker)]
    id: BrokerId,
    #[command(flatten)]
    consent: Consent,
}

impl Remove {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        admin.rehearse(self.consent, Operation::Alter, Guarded::Cluster).await?;
        let id = self.id;
        self.check(admin).await?;
        output.text(format_args!("Broker {id} is stopped and has no replicas."));
        if admin.quorum().await.is_ok_and(|quorum| quorum.voters.iter().any(|voter| voter.id == id)) {
            let command = format!("plimsoll broker remove-voter {} {id}", admin.options().arguments());
            output.text(format_args!("It stays a voter of the quorum. To change that:\n  {command}"));
        }

        let mut text = String::new();
        if self.consent.confirm(&format!("Remove broker {id}?")).await? {
            // Check again: the cluster may have changed during the confirmation prompt.
            self.check(admin).await?;
            let request = UnregisterBrokerRequest::default().with_broker_id(id.0.into());
            let removed = admin.call(Route::Any, request, |response| match response.error_code {
                // Treat "not registered" as success: an earlier attempt may have unregistered the broker and lost the
                // response.
                code if code == ResponseError::BrokerIdNotRegistered.code() => Ok(()),
                code => check(code, response.error_message.as_deref()),
            });
            removed.await.with_context(|| format!("broker {id}"))?;
            admin
                .until_applied(async |peer: &Peer| {
                    Ok(admin.describe_cluster(peer).await?.broker(id).is_none())
                })
                .await;
            text = format!("Removed broker {id}.");
        }
        output.result(&json!({"dry_run": self.consent.is_dry_run(), "broker": id.0}), text)
    }

    async fn check(&self, admin: &Admin) -> anyhow::Result<()> {
        let id = self.id;
        let connection = admin.options().arguments();
        let topics = admin.all_topics().await?;
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let held: Vec<_> = partitions.filter(|partition| partition.replicas.contains(&id)).collect();
        if let Some(first) = held.first() {
            anyhow::bail!(
                "broker {id} still has {}, such as {}. Move them away first:\n  plimsoll broker drain {connection} {id}",
                count(held.len(), "replica"),
                first.name
            );
        }

        let cluster = admin.cluster().await?;
        let broker = cluster.broker(id).with_context(|| format!("broker {id} is not registered"))?;
        ensure!(broker.is_fenced, "broker {id} is running: stop it first, or it would register again");
        let hidden = admin.hidden_topics(&topics, [id]).await.finish();
        hidden.context("it may have the only copy of a topic; this needs a user with Describe on every topic")
    }
}
