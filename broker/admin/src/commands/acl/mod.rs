//! `plimsoll acl`

mod binding;
mod requests;
mod selection;

use std::collections::BTreeSet;

use anyhow::ensure;
use clap::{Args, Subcommand};
use security::acl::Operation;
use serde_json::json;

use super::Verbs;
use crate::client::{Admin, Guarded, Peer};
use crate::terminal::{Consent, Failures, Output, count};
use binding::{Binding, table};
use selection::Selection;

/// The subcommands of `plimsoll acl`.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
#[command(about = None, long_about = None)]
pub enum AclCommand {
    /// List the ACLs that match the options, or all.
    List(List),
    /// Add an ACL for each principal, host, resource and operation.
    Add(Add),
    /// Remove the ACLs that `acl list` shows for the same options.
    Remove(Remove),
}

#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    selection: Selection,
    /// Include the prefixes and wildcards that apply to the named resources and principals.
    #[arg(long, conflicts_with = "prefixed")]
    applying: bool,
}

#[derive(Debug, Args)]
pub struct Add {
    #[command(flatten)]
    selection: Selection,
    /// Show the ACLs, and add none.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
pub struct Remove {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    consent: Consent,
}

impl Verbs for AclCommand {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        match self {
            Self::List(List { selection, applying }) => {
                let mut acls = requests::list(admin).await?;
                acls.retain(|acl| selection.matches(acl, applying));
                output.result(&acls, table(&acls))
            }
            Self::Add(add) => add.run(admin, output).await,
            Self::Remove(remove) => remove.run(admin, output).await,
        }
    }
}

impl Add {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let acls = self.selection.bindings()?;
        ensure!(
            !self.dry_run || admin.is_allowed(Operation::Alter, Guarded::Cluster).await?,
            "the command would fail: no ACL allows Alter on the cluster"
        );
        output.text(table(&acls));

        let mut failures = Failures::default();
        let mut added = BTreeSet::new();
        let mut text = "Dry run: nothing was changed.".to_owned();
        if !self.dry_run {
            added.extend(failures.keep("", requests::create(admin, &acls).await).into_keys());
            until_listed(admin, |listed| listed.is_superset(&added)).await;
            text = format!("Added {}.", count(added.len(), "ACL"));
        }
        output.result(&json!({"dry_run": self.dry_run, "acls": acls, "added": added}), text)?;
        failures.finish()
    }
}

impl Remove {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        ensure!(
            self.selection.names_a_subject(),
            "name a principal or a resource whose ACLs are to be removed"
        );
        admin.rehearse(self.consent, Operation::Alter, Guarded::Cluster).await?;
        let mut acls = requests::list(admin).await?;
        acls.retain(|acl| self.selection.matches(acl, false));
        ensure!(!acls.is_empty(), "no ACL matches; `plimsoll acl list` shows all");
        output.text(table(&acls));

        let mut failures = Failures::default();
        let mut removed = BTreeSet::new();
        let mut text = String::new();
        if self.consent.confirm(&format!("Remove {}?", count(acls.len(), "ACL"))).await? {
            removed.extend(failures.keep("", requests::delete(admin, &acls).await).into_keys());
            until_listed(admin, |listed| listed.is_disjoint(&removed)).await;
            text = format!("Removed {}.", count(removed.len(), "ACL"));
        }
        output
            .result(&json!({"dry_run": self.consent.is_dry_run(), "acls": acls, "removed": removed}), text)?;
        failures.finish()
    }
}

async fn until_listed(admin: &Admin, is_applied: impl Fn(&BTreeSet<Binding>) -> bool) {
    admin.until_applied(async |peer: &Peer| Ok(is_applied(&requests::describe(peer).await?))).await;
}
