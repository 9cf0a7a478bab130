//! `plimsoll group delete`

use std::collections::BTreeSet;

use anyhow::Context as _;
use clap::Args;
use security::acl::Operation;
use serde_json::json;
use wire::messages::DeleteGroupsRequest;

use super::{refuse_active, rehearse, subject, warn_of_hidden_offsets};
use crate::client::{Admin, Group, Peer, Results, Route, check, text};
use crate::terminal::{Consent, Failures, Output, Table, count, list};

#[derive(Debug, Args)]
pub struct Delete {
    /// The groups.
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    #[command(flatten)]
    consent: Consent,
}

impl Delete {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let mut groups = Vec::new();
        for (name, found) in admin.groups(self.groups).await {
            groups.push(found.with_context(|| subject(&name))?);
        }
        for group in &groups {
            refuse_active(group)?;
            rehearse(admin, self.consent, (Operation::Delete, &group.name), []).await?;
        }

        let offsets = admin.group_offsets(&groups).await;
        let rows = groups.iter().zip(offsets.values()).map(|(group, offsets)| {
            let topics = match offsets {
                Ok(offsets) => list(offsets.keys().map(|name| &name.topic).collect::<BTreeSet<_>>()),
                Err(error) => format!("unknown: {error}"),
            };
            [group.name.clone(), group.kind.name().to_owned(), topics]
        });
        output.text(Table::new(["GROUP", "TYPE", "LOSES ITS OFFSETS IN"], rows));
        let may_hide_topics = warn_of_hidden_offsets(admin).await;

        let mut failures = Failures::default();
        let mut deleted = Vec::new();
        if self.consent.confirm(&format!("Delete {}?", count(groups.len(), "group"))).await? {
            deleted.extend(failures.keep("group", delete(admin, &groups).await).into_keys());
        }
        let text: String = deleted.iter().map(|name| format!("Deleted {}.\n", subject(name))).collect();
        output.result(
            &json!({"dry_run": self.consent.is_dry_run(), "groups": groups, "deleted": deleted, "may_hide_topics": may_hide_topics}),
            text,
        )?;
        failures.finish()
    }
}

async fn delete(admin: &Admin, groups: &[Group]) -> Results<String, ()> {
    let send = async |peer: &Peer, names: &[String]| {
        let request = DeleteGroupsRequest { groups_names: names.iter().map(|name| text(name)).collect() };
        let results = peer.call(request).await?.results.into_iter();
        Ok(results
            .map(|it| (it.group_id.to_string(), check(it.error_code, it.error_message.as_deref())))
            .collect())
    };
    admin
        .call_each(groups.iter().map(|group| group.name.clone()), |name| Route::Group(name.clone()), send)
        .await
}
