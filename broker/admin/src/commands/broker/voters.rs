//! `plimsoll broker add-voter` and `plimsoll broker remove-voter`

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use clap::{ArgGroup, Args};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::RemoveRaftVoterRequest;
use security::acl::Operation;
use serde_json::json;
use wire::ids::BrokerId;
use wire::messages::{AddRaftVoterRequest, VoterListener};

use super::new_voter::NewVoter;
use crate::client::{Admin, Guarded, Route, check, text};
use crate::commands::arguments;
use crate::terminal::{Consent, Output, list};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("subject").required(true))]
pub struct AddVoter {
    /// The controller, with the directory.id from the meta.properties of its metadata directory.
    #[arg(group = "subject", value_name = "ID@HOST:PORT:DIRECTORY-ID")]
    voter: Option<NewVoter>,
    /// Its server.properties instead, on the controller's own machine.
    #[arg(short, long, group = "subject", value_name = "FILE")]
    config: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct RemoveVoter {
    /// The controller's node.id.
    #[arg(value_parser = arguments::broker)]
    id: BrokerId,
    #[command(flatten)]
    consent: Consent,
}

impl AddVoter {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let voter = match (self.voter, &self.config) {
            (Some(voter), _) => voter,
            (None, path) => NewVoter::load(path.as_ref().context("no controller is named")?)?,
        };
        let id = voter.id;
        let listener = match voter.listener {
            Some(listener) => listener,
            None => admin.quorum().await?.listener.context("the quorum names no listener; use --config")?,
        };

        let request = AddRaftVoterRequest {
            cluster_id: voter.cluster_id.map(Into::into),
            timeout_ms: admin.broker_timeout_ms(),
            voter_id: id.0,
            voter_directory_id: voter.directory.0,
            listeners: vec![VoterListener {
                name: text(&listener),
                host: text(&voter.host),
                port: voter.port,
            }],
            ack_when_committed: true,
        };
        let added = admin.call(Route::Any, request, |response| {
            check(response.error_code, response.error_message.as_deref())
        });
        let added = added.await;

        // Treat DUPLICATE_VOTER as success if this exact voter is in the quorum: an earlier attempt added it.
        let is_duplicate =
            added.as_ref().is_err_and(|error| error.code() == Some(ResponseError::DuplicateVoter));
        if !is_duplicate
            || !admin.quorum().await?.voters.iter().any(|it| it.id == id && it.directory == voter.directory)
        {
            added.with_context(|| format!("controller {id}"))?;
        }
        let report = json!({"voter": id.0, "directory_id": voter.directory.to_string()});
        output.result(&report, format_args!("Controller {id} is a voter."))
    }
}

impl RemoveVoter {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let id = self.id;
        admin.rehearse(self.consent, Operation::Alter, Guarded::Cluster).await?;
        let voters = admin.quorum().await?.voters;
        let voter = voters.iter().find(|voter| voter.id == id);
        let voter = voter
            .with_context(|| format!("{id} is no voter; they are {}", list(voters.iter().map(|it| it.id))))?;

        let remaining: Vec<_> = voters.iter().filter(|voter| voter.id != id).collect();
        let remaining_ids = list(remaining.iter().map(|voter| voter.id));
        let majority = remaining.len() / 2 + 1;
        ensure!(!remaining.is_empty(), "controller {id} is the only voter");
        ensure!(
            remaining.iter().filter(|voter| voter.responds).count() >= majority,
            "no majority of the remaining voters {remaining_ids} responds: start them, or remove the dead ones first"
        );
        output.text(format_args!(
            "The quorum then has the voters {remaining_ids}, and needs {majority} of them."
        ));

        let mut summary = String::new();
        if self.consent.confirm(&format!("Remove voter {id}?")).await? {
            let request = RemoveRaftVoterRequest::default()
                .with_cluster_id(None)
                .with_voter_id(id.0)
                .with_voter_directory_id(voter.directory.0);
            let removed = admin.call(Route::Any, request, |response| match response.error_code {
                // Treat "voter not found" as success: an earlier attempt may have removed the voter and lost the
                // response.
                code if code == ResponseError::VoterNotFound.code() => Ok(()),
                code => check(code, response.error_message.as_deref()),
            });
            removed.await.with_context(|| format!("controller {id}"))?;
            summary = format!("Controller {id} is no longer a voter.");
        }
        output.result(&json!({"dry_run": self.consent.is_dry_run(), "voter": id.0}), summary)
    }
}
