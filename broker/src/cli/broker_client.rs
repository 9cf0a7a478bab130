//! Sends Plimsoll's own requests to one broker, through the admin client.

use admin::client::{Admin, Error, Peer};
use kafka_protocol::protocol::Request;

use crate::api::broker::log_dirs::{LogDirsReportRequest, Report, UsageQuery, UsageRequest};
use crate::api::broker::strays::{StrayCommand, StrayLog, StraysRequest};
use crate::pressure::advice::usage::ReplicaUsage;
use crate::pressure::report::{PressureReport, PressureRequest};

#[derive(Clone)]
pub(super) struct BrokerClient<'a> {
    pub(super) admin: &'a Admin,
    pub(super) peer: Peer,
}

impl<'a> BrokerClient<'a> {
    /// The first broker of `--broker` that responds.
    pub(super) async fn first(admin: &'a Admin) -> Result<Self, Error> {
        Ok(Self { admin, peer: admin.any_peer().await? })
    }

    /// The broker at `address`, even if it is fenced.
    pub(super) async fn at(admin: &'a Admin, address: &str) -> Result<Self, Error> {
        Ok(Self { admin, peer: admin.peer_at(address).await? })
    }

    /// Whether the broker has an API. Apache Kafka has none of Plimsoll's, and earlier releases lack some.
    pub(super) fn has<R: Request>(&self) -> bool {
        self.peer.version::<R>().is_ok()
    }

    /// Sends a request that reads or copies many files.
    pub(super) async fn call_slow<R: Request>(&self, request: R) -> Result<R::Response, Error> {
        self.admin.call_slow(&self.peer, request).await
    }

    pub(super) async fn report(&self) -> anyhow::Result<Report> {
        Ok(self.peer.call(LogDirsReportRequest::default()).await?.read()?)
    }

    /// The report is empty if the broker lacks the API.
    pub(super) async fn pressure(&self) -> anyhow::Result<PressureReport> {
        if !self.has::<PressureRequest>() {
            return Ok(PressureReport::default());
        }
        Ok(self.peer.call(PressureRequest::default()).await?.read()?)
    }

    /// Like [`Self::pressure`], with the shortage of each directory.
    pub(super) async fn shortages(&self) -> anyhow::Result<PressureReport> {
        self.measured(PressureRequest::with_shortages()).await
    }

    /// Like [`Self::pressure`], with the free space of this moment.
    pub(super) async fn current_space(&self) -> anyhow::Result<PressureReport> {
        self.measured(PressureRequest::with_current_space()).await
    }

    async fn measured(&self, request: PressureRequest) -> anyhow::Result<PressureReport> {
        if !self.has::<PressureRequest>() {
            return Ok(PressureReport::default());
        }
        Ok(self.call_slow(request).await?.read()?)
    }

    /// Returns `None` if the broker lacks the API.
    pub(super) async fn usage(&self, query: &UsageQuery) -> anyhow::Result<Option<Vec<ReplicaUsage>>> {
        if !self.has::<UsageRequest>() {
            return Ok(None);
        }
        self.call_slow(query.request()).await?.read().map(Some)
    }

    pub(super) async fn on_strays(&self, command: &StrayCommand) -> anyhow::Result<Vec<StrayLog>> {
        self.call_slow(command.request()).await?.read()
    }

    /// The list is empty if the broker lacks the API.
    pub(super) async fn strays(&self) -> anyhow::Result<Vec<StrayLog>> {
        if self.has::<StraysRequest>() { self.on_strays(&StrayCommand::List).await } else { Ok(Vec::new()) }
    }

    /// The options with which a suggested command connects to this broker.
    pub(super) fn connection(&self) -> Vec<String> {
        let mut words = vec!["--broker".to_owned(), self.peer.address().to_owned()];
        if let Some(path) = self.admin.options().command_config() {
            words.extend(["--command-config".to_owned(), path.to_string_lossy().into_owned()]);
        }
        words
    }
}
