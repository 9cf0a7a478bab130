//! `plimsoll config set` and `plimsoll config unset`

use std::collections::BTreeMap;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use serde::Serialize;

use super::preview::Preview;
use super::retention::{POLICY, changed_list, topic_key};
use super::{RESOURCE_HELP, Undo, resource};
use crate::client::{
    Admin, Config, ConfigChange, ConfigSource, Peer, Resource, THROTTLE_RATES, describe_configs, only,
};
use crate::commands::arguments;
use crate::terminal::{Consent, Output, printable, read_password};

#[derive(Debug, Args)]
pub struct Set {
    #[arg(help = RESOURCE_HELP, value_parser = resource)]
    resource: Resource,
    /// Such as retention.ms=7d or retention.bytes=10GiB. KEY+=ITEM adds to a list, and KEY-=ITEM removes from it.
    #[arg(required_unless_present = "password", value_name = "KEY=VALUE", value_parser = change)]
    changes: Vec<(String, ConfigChange)>,
    /// Also set this key, to a value that is typed or read from standard input, and so stays out of `ps`.
    #[arg(long, value_name = "KEY")]
    password: Option<String>,
    /// Also return this key to its inherited value, in the same request. May be repeated.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Debug, Args)]
pub struct Unset {
    #[arg(help = RESOURCE_HELP, value_parser = resource)]
    resource: Resource,
    /// The keys.
    #[arg(required = true, value_name = "KEY")]
    keys: Vec<String>,
    #[command(flatten)]
    consent: Consent,
}

/// The command's output. It omits the new values, which may be secrets.
#[derive(Serialize)]
struct Report {
    dry_run: bool,
    keys: Vec<String>,
    /// A preview of the records that would be deleted; `None` if the change does not reduce retention.
    deletion: Option<Preview>,
    /// The shell command that puts the old values back.
    undo: Option<String>,
}

impl Set {
    pub(super) async fn run(mut self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        if let Some(key) = self.password {
            self.changes.push((key, ConfigChange::Set(read_password()?)));
        }
        self.changes.extend(self.unset.into_iter().map(|key| (key, ConfigChange::Unset)));
        alter(admin, output, self.consent, self.resource, self.changes).await
    }
}

impl Unset {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let changes = self.keys.into_iter().map(|key| (key, ConfigChange::Unset)).collect();
        alter(admin, output, self.consent, self.resource, changes).await
    }
}

fn change(text: &str) -> anyhow::Result<(String, ConfigChange)> {
    let (key, value) = arguments::setting(text)?;
    Ok(match (key.strip_suffix('+'), key.strip_suffix('-')) {
        (Some(key), _) => (key.to_owned(), ConfigChange::Append(value)),
        (_, Some(key)) => (key.to_owned(), ConfigChange::Subtract(value)),
        _ => (key, ConfigChange::Set(value)),
    })
}

async fn alter(
    admin: &Admin,
    output: Output,
    consent: Consent,
    resource: Resource,
    listed: Vec<(String, ConfigChange)>,
) -> anyhow::Result<()> {
    let mut changes: BTreeMap<_, _> = listed.iter().cloned().collect();
    ensure!(changes.len() == listed.len(), "a key is named twice");
    resolve(admin, &resource, &mut changes).await.with_context(|| resource.to_string())?;
    validate(admin, &resource, &changes).await?;

    let deletion = Preview::of(admin, &resource, &changes).await;
    deletion.iter().for_each(|preview| output.text(preview));
    let keys: Vec<_> = changes.keys().map(String::as_str).collect();
    // A user may be allowed to change configs but not to describe them.
    let undo = Undo::read(admin, &resource, &keys).await;
    match &undo {
        Ok(undo) => output.text(undo),
        Err(error) => {
            output.text(format_args!("The present values are unknown, so there is no undo: {error}"))
        }
    }
    let is_agreed = match &deletion {
        Some(_) => consent.confirm(&format!("Change {resource}?")).await?,
        None => consent.proceed(),
    };

    let mut text = String::new();
    if is_agreed {
        submit(admin, &resource, &changes).await?;
        until_applied(admin, &resource, &changes).await;
        text = format!("Changed {} of {resource}.", printable(&keys.join(", ")));
    }
    let undo = undo.ok().and_then(|undo| undo.command());
    let keys = changes.into_keys().collect();
    output.result(&Report { dry_run: consent.is_dry_run(), keys, deletion, undo }, text)
}

/// Asks the cluster whether it would accept the changes.
pub(in crate::commands) async fn validate(
    admin: &Admin,
    resource: &Resource,
    changes: &BTreeMap<String, ConfigChange>,
) -> anyhow::Result<()> {
    admin.alter_config(resource, changes, true).await.with_context(|| resource.to_string())
}

/// Makes the changes at the controller.
pub(in crate::commands) async fn submit(
    admin: &Admin,
    resource: &Resource,
    changes: &BTreeMap<String, ConfigChange>,
) -> anyhow::Result<()> {
    match admin.alter_config(resource, changes, false).await {
        Err(error) if error.may_have_taken_effect() => {
            bail!("{resource}: {error}; the change may still take effect")
        }
        result => result.with_context(|| resource.to_string()),
    }
}

/// Validates the changes against the current configs. An append or subtract on the cleanup policy becomes a `Set`,
/// because Apache Kafka would apply it to the built-in default, `delete`, instead of the inherited policy.
async fn resolve(
    admin: &Admin,
    resource: &Resource,
    changes: &mut BTreeMap<String, ConfigChange>,
) -> anyhow::Result<()> {
    let describe =
        async |key: &str| anyhow::Ok(only(admin.configs([resource.clone()], &[key]).await)?.remove(key));
    for (key, change) in changes {
        match change {
            ConfigChange::Unset if matches!(resource, Resource::Topic(_)) => {
                ensure!(describe(key).await?.is_some(), "a topic has no key {}", printable(key));
            }
            ConfigChange::Unset if matches!(resource, Resource::Broker(_) | Resource::Group(_)) => {
                // The key may be set but unknown to this release, and a broker that is down describes nothing.
                let is_absent = describe(key).await.is_ok_and(|config| config.is_none());
                ensure!(!is_absent || is_hidden_while_unset(key), "{resource} has no key {}", printable(key));
            }
            ConfigChange::Unset if *resource == Resource::Cluster && describe(key).await?.is_none() => {
                // The cluster describes only the keys that are set, and a broker all that it knows.
                let is_absent =
                    admin.config_of_any_broker(key).await?.is_some_and(|configs| configs.is_empty());
                ensure!(!is_absent || is_hidden_while_unset(key), "brokers have no key {}", printable(key));
            }
            ConfigChange::Append(_) | ConfigChange::Subtract(_)
                if topic_key(resource, key) == Some(POLICY) =>
            {
                let list = describe(key).await?.and_then(|config| changed_list(&config.value?, change));
                *change = ConfigChange::Set(
                    list.with_context(|| format!("{key} has no value yet, so set its whole list"))?,
                );
            }
            _ => {}
        }
    }
    Ok(())
}

/// Whether brokers describe a key only while it is set.
fn is_hidden_while_unset(key: &str) -> bool {
    key.starts_with("listener.name.") || THROTTLE_RATES.contains(&key)
}

/// Gives every broker a moment to apply the changes.
pub(in crate::commands) async fn until_applied(
    admin: &Admin,
    resource: &Resource,
    changes: &BTreeMap<String, ConfigChange>,
) {
    let keys: Vec<_> = changes.keys().map(String::as_str).collect();
    let has_applied = async |peer: &Peer| {
        // This closure polls every running broker. If `resource` is one broker's config, all other brokers reject the
        // DescribeConfigs request. An error ends the polling of a broker, so only the broker that was changed is
        // waited for.
        let configs =
            only(describe_configs(peer, std::slice::from_ref(resource), &keys).await?.into_iter().collect())?;
        Ok(changes.iter().all(|(key, change)| is_applied(change, configs.get(key))))
    };
    if !matches!(resource, Resource::Loggers(_)) {
        admin.until_applied(has_applied).await;
    }
}

fn is_applied(change: &ConfigChange, config: Option<&Config>) -> bool {
    let own = config.filter(|config| config.source == ConfigSource::Own);
    let items = |list: &str| -> Vec<String> { list.split(',').map(|item| item.trim().to_owned()).collect() };
    // Compare parsed values, because brokers normalize numbers and lists.
    let is_same =
        |a: &str, b: &str| items(a) == items(b) || a.parse::<f64>().is_ok_and(|a| b.parse() == Ok(a));
    match (change, own.map(|config| config.value.as_deref())) {
        (ConfigChange::Unset, own) => own.is_none(),
        (_, None) => false,
        (_, Some(None)) => true,
        (ConfigChange::Set(value), Some(Some(present))) => {
            is_same(&value.to_lowercase(), &present.to_lowercase())
        }
        (ConfigChange::Append(added), Some(Some(present))) => {
            items(added).iter().all(|it| items(present).contains(it))
        }
        (ConfigChange::Subtract(gone), Some(Some(present))) => {
            !items(gone).iter().any(|it| items(present).contains(it))
        }
    }
}
