//! Lets a topic that is only compacted be trimmed. Brokers refuse DeleteRecords unless `cleanup.policy` has `delete`.

use std::collections::BTreeMap;

use anyhow::{Context as _, anyhow};

use crate::client::{Admin, ConfigChange, Resource, only};
use crate::commands::config::{self, POLICY, PRESSURE_TIME, SIZE, TIME, Undo};
use crate::terminal::StopSignals;

/// A change that adds `delete` to the policy and lifts every limit, so that retention deletes nothing meanwhile.
#[derive(PartialEq)]
pub(super) struct PolicyChange {
    resource: Resource,
    changes: BTreeMap<String, ConfigChange>,
    pub(super) undo: Undo,
}

impl PolicyChange {
    /// Returns the change that `topic` needs, if it is known to need one.
    pub(super) async fn for_topic(admin: &Admin, topic: &str) -> anyhow::Result<Option<Self>> {
        let resource = Resource::Topic(topic.to_owned());
        // A user who may not describe the configs cannot change them either. The broker then checks the policy.
        let Ok(configs) = only(admin.configs([resource.clone()], &[POLICY, PRESSURE_TIME]).await) else {
            return Ok(None);
        };
        let value = |key| configs.get(key).and_then(|config| config.value.as_deref());
        if value(POLICY).is_none_or(|policy| policy.contains("delete") || !policy.contains("compact")) {
            return Ok(None);
        }

        let mut settings = vec![(POLICY, "compact,delete"), (TIME, "-1"), (SIZE, "-1")];
        if value(PRESSURE_TIME).is_some_and(|limit| !limit.starts_with('-')) {
            settings.push((PRESSURE_TIME, "-1"));
        }
        let keys: Vec<_> = settings.iter().map(|(key, _)| *key).collect();
        let undo = Undo::read(admin, &resource, &keys).await.with_context(|| resource.to_string())?;
        let changes = settings.into_iter().map(|(key, value)| (key.into(), ConfigChange::Set(value.into())));
        Ok(Some(Self { resource, changes: changes.collect(), undo }))
    }

    pub(super) async fn validate(&self, admin: &Admin) -> anyhow::Result<()> {
        config::validate(admin, &self.resource, &self.changes).await
    }

    /// Runs `work` with the change in force, and undoes the change afterwards, also after a signal to stop.
    pub(super) async fn around<T>(&self, admin: &Admin, work: impl Future<Output = T>) -> anyhow::Result<T> {
        let mut signals = StopSignals::catch()?;
        let Self { resource, changes, undo } = self;
        let work = async {
            config::until_applied(admin, resource, changes).await;
            work.await
        };

        // The change is not cancelled, because it could then take effect after its undo.
        let result = match config::submit(admin, resource, changes).await {
            Ok(()) => tokio::select! {
                biased;
                () = signals.next() => Err(anyhow!("interrupted; some of the records may have been deleted")),
                value = work => Ok(value),
            },
            Err(error) => Err(error),
        };
        let restored = config::submit(admin, resource, &undo.changes).await;
        restored.context("the cleanup policy was not put back; run the command above to undo the change")?;
        tokio::select! {
            () = signals.next() => {}
            () = config::until_applied(admin, resource, &undo.changes) => {}
        }
        result
    }
}
