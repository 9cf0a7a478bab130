//! `plimsoll user`

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand, ValueEnum, value_parser};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use security::acl::Operation;
use security::sasl::{SCRAM_ITERATIONS, ScramHash};
use serde::Serialize;
use serde_json::json;

use super::Verbs;
use crate::client::{Admin, Error, Guarded, Peer, Route, check, text};
use crate::terminal::{Consent, Output, Table, list, printable, read_password};

const SALT_BYTES: usize = 32;

/// The subcommands of `plimsoll user`.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
#[command(about = None, long_about = None)]
pub enum UserCommand {
    /// List the SCRAM users.
    List,
    /// Add a user, or change its password. The password is asked for, or is the first line of standard input.
    Add(Add),
    /// Remove a user's passwords. Its ACLs and its open connections stay.
    Remove(Remove),
}

#[derive(Debug, Args)]
pub struct Add {
    /// The user's name, without User:.
    user: String,
    /// The mechanisms that the password is for, separated by commas. The default is both.
    #[arg(long, value_enum, ignore_case = true, value_delimiter = ',')]
    mechanism: Vec<Mechanism>,
    /// The iterations of the key derivation.
    #[arg(long, value_name = "N", default_value_t = *SCRAM_ITERATIONS.start())]
    #[arg(value_parser = value_parser!(i32).range(i64::from(*SCRAM_ITERATIONS.start())..=i64::from(*SCRAM_ITERATIONS.end())))]
    iterations: i32,
}

#[derive(Debug, Args)]
pub struct Remove {
    /// The user's name.
    user: String,
    /// Remove only the password for this mechanism.
    #[arg(long, value_enum, ignore_case = true)]
    mechanism: Option<Mechanism>,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
enum Mechanism {
    #[value(name = "SCRAM-SHA-256")]
    #[serde(rename = "SCRAM-SHA-256")]
    Sha256,
    #[value(name = "SCRAM-SHA-512")]
    #[serde(rename = "SCRAM-SHA-512")]
    Sha512,
}

impl Mechanism {
    const fn hash(self) -> ScramHash {
        match self {
            Self::Sha256 => ScramHash::Sha256,
            Self::Sha512 => ScramHash::Sha512,
        }
    }

    fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Credential {
    user: String,
    mechanism: Mechanism,
    iterations: i32,
}

impl Verbs for UserCommand {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        match self {
            Self::List => {
                let credentials = admin.with_peer(Route::Any, describe).await?;
                let rows = credentials
                    .iter()
                    .map(|it| [it.user.clone(), it.mechanism.name(), it.iterations.to_string()]);
                output.result(&credentials, Table::new(["USER", "MECHANISM", "ITERATIONS"], rows))
            }
            Self::Add(add) => add.run(admin, output).await,
            Self::Remove(remove) => remove.run(admin, output).await,
        }
    }
}

impl Add {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        ensure!(!self.user.starts_with("User:"), "give the user's name without User:, which only ACLs have");
        let password = tokio::task::spawn_blocking(read_password).await??;
        let mechanisms =
            if self.mechanism.is_empty() { Mechanism::value_variants() } else { &self.mechanism };
        // Send one request per mechanism, because brokers refuse a request that names a user twice.
        for mechanism in mechanisms {
            let salt: [u8; SALT_BYTES] = rand::random();
            let upsertion = ScramCredentialUpsertion::default()
                .with_name(text(&self.user))
                .with_mechanism(mechanism.hash() as i8)
                .with_iterations(self.iterations)
                .with_salted_password(
                    mechanism.hash().salted_password(&password, &salt, self.iterations).into(),
                )
                .with_salt(salt.to_vec().into());
            let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]);
            alter(admin, request)
                .await
                .with_context(|| format!("setting the password for {}", mechanism.name()))?;
        }

        until_listed(admin, &self.user, |listed| mechanisms.iter().all(|it| listed.contains(it))).await;
        let names = list(mechanisms.iter().map(|mechanism| mechanism.name()));
        let text = format!("Set the password of {} for {names}.", printable(&self.user));
        output.result(&json!({"user": self.user, "mechanisms": mechanisms}), text)
    }
}

impl Remove {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        admin.rehearse(self.consent, Operation::Alter, Guarded::Cluster).await?;
        let user = printable(&self.user);
        let mut mechanisms = mechanisms_of(&self.user, &admin.with_peer(Route::Any, describe).await?);
        mechanisms.retain(|mechanism| self.mechanism.is_none_or(|named| named == *mechanism));
        ensure!(!mechanisms.is_empty(), "user {user} has no such password; `plimsoll user list` shows all");
        output.text(format_args!(
            "{user} can then not log in with {}.",
            list(mechanisms.iter().map(|it| it.name()))
        ));

        let mut summary = String::new();
        if self.consent.confirm(&format!("Remove {user}?")).await? {
            for mechanism in &mechanisms {
                let deletion = ScramCredentialDeletion::default()
                    .with_name(text(&self.user))
                    .with_mechanism(mechanism.hash() as i8);
                let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
                alter(admin, request)
                    .await
                    .with_context(|| format!("removing the password for {}", mechanism.name()))?;
            }
            until_listed(admin, &self.user, |listed| !mechanisms.iter().any(|it| listed.contains(it))).await;
            summary = format!("Removed {user}.");
        }
        let report =
            json!({"dry_run": self.consent.is_dry_run(), "user": self.user, "mechanisms": mechanisms});
        output.result(&report, summary)
    }
}

async fn describe(peer: &Peer) -> Result<Vec<Credential>, Error> {
    let response = peer.call(DescribeUserScramCredentialsRequest::default().with_users(None)).await?;
    check(response.error_code, response.error_message.as_deref())?;

    let mut credentials = Vec::new();
    for result in &response.results {
        check(result.error_code, result.error_message.as_deref())?;
        credentials.extend(result.credential_infos.iter().filter_map(|info| {
            let mechanism =
                *Mechanism::value_variants().iter().find(|it| it.hash() as i8 == info.mechanism)?;
            Some(Credential { user: result.user.to_string(), mechanism, iterations: info.iterations })
        }));
    }
    credentials.sort();
    Ok(credentials)
}

fn mechanisms_of(user: &str, credentials: &[Credential]) -> Vec<Mechanism> {
    credentials
        .iter()
        .filter(|credential| credential.user == user)
        .map(|credential| credential.mechanism)
        .collect()
}

async fn alter(admin: &Admin, request: AlterUserScramCredentialsRequest) -> Result<(), Error> {
    admin
        .call(Route::Any, request, |response| {
            let result = response.results.first().ok_or(Error::Omitted)?;
            check(result.error_code, result.error_message.as_deref())
        })
        .await
}

async fn until_listed(admin: &Admin, user: &str, is_applied: impl Fn(&[Mechanism]) -> bool) {
    admin
        .until_applied(async |peer: &Peer| Ok(is_applied(&mechanisms_of(user, &describe(peer).await?))))
        .await;
}
