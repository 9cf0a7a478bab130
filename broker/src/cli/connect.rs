//! Connects the admin client, with the security settings of `--command-config`.

use admin::client::{Admin, Connect, Error, Inspect, Options, Peer, ReplicaDetails, Selection};
use anyhow::Context as _;
use futures::future::BoxFuture;
use wire::client::{Client, ConnectError};
use wire::ids::TopicPartition;

use crate::api::broker::log_dirs::{UsageQuery, UsageRequest};
use crate::config;
use crate::network::{Connector, ListenerSecurity};

pub(super) async fn admin(options: &Options) -> anyhow::Result<Admin> {
    let connector = match options.command_config() {
        None => Connector::default(),
        Some(path) => {
            let security = ListenerSecurity::for_command(&config::load(path, &[])?);
            Connector::for_command(security.with_context(|| format!("loading {}", path.display()))?)
        }
    };
    Ok(Admin::connect(AdminConnector(connector), options).await?.with_inspector(UsageApi))
}

/// Returns a hint for the user if `error` suggests that the listener expects a different security protocol.
pub(super) fn hint(error: &anyhow::Error) -> Option<&'static str> {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref());
    causes.any(Error::suggests_another_protocol).then_some(
        "a listener with TLS or SASL needs --command-config with its security.protocol and credentials",
    )
}

struct AdminConnector(Connector);

impl Connect for AdminConnector {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Client, ConnectError>> {
        Box::pin(self.0.connect(address, "plimsoll-admin"))
    }
}

struct UsageApi;

impl Inspect for UsageApi {
    fn replicas<'a>(
        &'a self,
        peer: &'a Peer,
        topics: &'a [String],
        selection: Selection,
    ) -> BoxFuture<'a, Result<Option<Vec<ReplicaDetails>>, Error>> {
        Box::pin(async move {
            if peer.version::<UsageRequest>().is_err() {
                return Ok(None);
            }
            let is_only_tiered = selection == Selection::Tiered;
            let query = UsageQuery {
                topics: topics.iter().cloned().collect(),
                is_only_tiered,
                ..UsageQuery::default()
            };
            // A user who may not describe the cluster is refused, and gets no details.
            let Ok(replicas) = peer.call(query.request()).await?.read() else { return Ok(None) };

            // Earlier releases ignore the selection.
            let selected = replicas
                .into_iter()
                .filter(|it| !is_only_tiered || it.is_tiered || it.remote_bytes.is_some());
            let details = selected.map(|replica| {
                let segments = replica.segments.iter().map(|it| (it.next_offset, it.size_bytes)).collect();
                ReplicaDetails::new(
                    TopicPartition::new(&replica.topic, replica.partition),
                    segments,
                    replica.remote_bytes,
                )
            });
            Ok(Some(details.collect()))
        })
    }
}
