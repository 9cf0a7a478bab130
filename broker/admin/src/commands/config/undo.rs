//! The commands that put configs back as they are.

use std::collections::BTreeMap;
use std::fmt;

use super::retention::{POLICY, REMOTE};
use crate::client::{Admin, ConfigChange, ConfigSource, Error, Resource, only};
use crate::terminal::{list, printable, quote};

/// The present values of some configs of one resource, read before they are changed.
#[derive(Clone, Debug)]
pub struct Undo {
    resource: Resource,
    connection: String,
    pub(in crate::commands) changes: BTreeMap<String, ConfigChange>,
    /// The keys that cannot be put back: secrets, whose values brokers withhold, and `remote.storage.enable`, whose
    /// removal deletes the records in remote storage.
    omitted: Vec<String>,
}

impl Undo {
    /// Reads the present values of `keys`.
    ///
    /// # Errors
    /// If the configs cannot be described.
    pub async fn read(admin: &Admin, resource: &Resource, keys: &[&str]) -> Result<Self, Error> {
        let configs = only(admin.configs([resource.clone()], keys).await)?;
        let mut changes = BTreeMap::new();
        let mut omitted = Vec::new();
        for key in keys {
            let own = configs.get(*key).filter(|config| config.source == ConfigSource::Own);
            let change = match own {
                _ if *key == REMOTE => None,
                Some(config) => config.value.clone().map(ConfigChange::Set),
                None => Some(ConfigChange::Unset),
            };
            match change {
                Some(change) => drop(changes.insert((*key).to_owned(), change)),
                None => omitted.push((*key).to_owned()),
            }
        }
        Ok(Self { resource: resource.clone(), connection: admin.options().arguments(), changes, omitted })
    }

    /// The shell command that puts the values back; `None` if none can be.
    #[must_use]
    pub fn command(&self) -> Option<String> {
        let mut set = Vec::new();
        let mut unset = Vec::new();
        for (key, change) in &self.changes {
            match change {
                ConfigChange::Set(value) => set.push(quote(&format!("{key}={value}"))),
                _ => unset.push(quote(key)),
            }
        }

        // The cleanup policy goes back first. Otherwise a limit could return while `delete` is still in the policy.
        let mut steps = [("set", set), ("unset", unset)];
        if self.changes.get(POLICY) == Some(&ConfigChange::Unset) {
            steps.reverse();
        }
        let resource = quote(&super::resource_argument(&self.resource));
        let steps = steps.iter().filter(|(_, words)| !words.is_empty());
        let steps = steps.map(|(verb, words)| {
            format!("plimsoll config {verb} {} {resource} {}", self.connection, words.join(" "))
        });
        Some(Vec::from_iter(steps).join(" && ")).filter(|command| !command.is_empty())
    }
}

impl fmt::Display for Undo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(command) = self.command() {
            writeln!(f, "To undo the change: {command}")?;
        }
        if !self.omitted.is_empty() {
            writeln!(f, "No command puts {} back as it is now.", printable(&list(&self.omitted)))?;
        }
        Ok(())
    }
}
