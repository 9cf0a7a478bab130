//! A remedy as the operator sees it: its description, command, gain and loss.

use admin::client::{Admin, Resource};
use admin::commands::Undo;
use admin::loss::{Inventory, Loss};
use admin::terminal::{bytes, quote};
use serde::Serialize;

use super::commands::{self, Invocation, Style};
use crate::pressure::advice::{Action, Remedy, Risk, Trim};

#[derive(Clone, Serialize)]
pub(in crate::cli) struct Suggestion {
    pub(in crate::cli) risk: Risk,
    pub(in crate::cli) topic: String,
    pub(in crate::cli) description: String,
    pub(in crate::cli) command: String,
    /// The command that puts back the configs which `command` changes for good.
    undo: Option<String>,
    #[serde(skip)]
    pub(in crate::cli) invocation: Invocation,
    #[serde(skip)]
    pub(in crate::cli) action: Action,
    pub(in crate::cli) freed_bytes: u64,
    freed_inodes: u64,
    /// Whether the directory is short of inodes. If so, the text output shows `freed_inodes`.
    #[serde(skip)]
    are_inodes_short: bool,
    is_lower_bound: bool,
    loss: Loss,
    unread: Vec<Unread>,
    pub(in crate::cli) is_unread_incomplete: bool,
}

/// The unread records that one group would lose.
#[derive(Clone, Serialize)]
struct Unread {
    group: String,
    records: u64,
}

impl Suggestion {
    pub(in crate::cli) fn new(
        remedy: &Remedy,
        inventory: &Inventory,
        style: &Style<'_>,
        are_inodes_short: bool,
    ) -> Self {
        let loss = remedy.loss(inventory);
        let invocation = commands::invocation(remedy, loss.records_max(), style);
        Self {
            risk: remedy.risk,
            topic: remedy.topic.clone(),
            description: commands::description(remedy),
            command: invocation.line(style.is_for_script),
            undo: None,
            invocation,
            action: remedy.action.clone(),
            freed_bytes: remedy.freed.bytes,
            freed_inodes: remedy.freed.inodes,
            are_inodes_short,
            is_lower_bound: remedy.is_lower_bound,
            unread: loss
                .unread()
                .map(|(group, records)| Unread { group: group.to_owned(), records })
                .collect(),
            is_unread_incomplete: loss.is_unread_incomplete(),
            loss,
        }
    }

    /// Adds the undo of a command that changes configs, if the user may describe them.
    pub(in crate::cli) async fn with_undo(self, admin: &Admin) -> Self {
        let keys: Vec<_> = commands::settings(&self.action).iter().map(|(key, _)| *key).collect();
        if keys.is_empty() {
            return self;
        }
        let undo = Undo::read(admin, &Resource::Topic(self.topic.clone()), &keys).await;
        Self { undo: undo.ok().and_then(|undo| undo.command()), ..self }
    }

    pub(in crate::cli) fn releases_hold(&self) -> bool {
        self.action == Action::ReleaseHold
    }

    pub(in crate::cli) const fn trim(&self) -> Option<&Trim> {
        self.action.trim()
    }

    /// The freed size, formatted for display.
    pub(in crate::cli) fn freed(&self) -> String {
        format!("{}{}", if self.is_lower_bound { ">" } else { "" }, bytes(self.freed_bytes))
    }

    /// The description, followed by the number of records that are deleted.
    pub(in crate::cli) fn summary(&self) -> String {
        match self.risk {
            Risk::Lossless => self.description.clone(),
            _ => format!("{} This deletes {}.", self.description, self.loss.amount()),
        }
    }

    /// The effects of the suggested command, as lines to print below its description.
    pub(in crate::cli) fn effects(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if self.are_inodes_short && self.freed_inodes > 0 {
            lines.push(format!("Frees {} inodes.", self.freed_inodes));
        }
        for Unread { group, records } in &self.unread {
            // Escape the group id, because a client can put any characters in it.
            let group = quote(&group.escape_debug().to_string());
            lines.push(format!("Group {group} loses up to {records} unread records."));
        }
        if self.is_unread_incomplete {
            lines.push("Groups may lose unread records: not every offset is known.".to_owned());
        }
        lines.extend_from_slice(self.loss.warnings());
        lines.extend(self.undo.iter().map(|undo| format!("To undo it afterwards: {undo}")));
        lines
    }
}
