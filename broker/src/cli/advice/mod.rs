//! `plimsoll log-dirs --advise`: ways to free space in full or nearly full directories, with their commands.

mod commands;
mod facts;
mod holders;
mod notes;
mod output;
mod snapshot;
mod suggestion;
mod targets;

use admin::client::Admin;
use admin::terminal::is_interactive;
use futures::future::join_all;
use metadata::pressure::Level;

use super::broker_client::BrokerClient;
use crate::api::broker::log_dirs::{Directory, Report};
use crate::pressure::advice::usage::Freed;
use crate::pressure::advice::{Advice, Middles, Need, Snapshot, TOPICS_MAX};
use crate::pressure::report::{DirectoryPressure, PressureReport, Shortage};
pub(super) use commands::{Invocation, Style};
pub(super) use facts::Facts;
pub(super) use notes::{describe_work, explanations};
pub(super) use output::heading;
use output::{BrokerAdvice, DirectoryAdvice};
use snapshot::Draft;
pub(super) use suggestion::Suggestion;

/// On a broker without disk watermarks, a directory counts as nearly full if less than `1 / SCARCE` of it is free.
const SCARCE: u64 = 10;

/// The log directories of one broker.
pub(super) struct BrokerState<'a> {
    pub(super) client: BrokerClient<'a>,
    pub(super) report: Report,
    pub(super) pressure: PressureReport,
}

impl<'a> BrokerState<'a> {
    pub(super) async fn read(client: BrokerClient<'a>) -> anyhow::Result<Self> {
        let mut report = client.report().await?;
        let pressure = client.shortages().await?;
        for directory in &mut report.directories {
            if let Some(shortage) = pressure.directory(&directory.path).and_then(|measured| measured.shortage)
            {
                directory.state = state_during(shortage, &directory.state).to_owned();
            }
        }
        Ok(Self { client, report, pressure })
    }

    pub(super) fn pressure_of(&self, directory: &Directory) -> Option<&DirectoryPressure> {
        self.pressure.directory(&directory.path)
    }

    pub(super) fn need_of(&self, directory: &Directory) -> Need {
        let missing =
            self.pressure_of(directory).map_or(Freed::default(), |measured| match measured.shortage {
                Some(shortage) => Freed { bytes: shortage.needed_bytes, inodes: shortage.needed_inodes },
                // Earlier releases report only the distance to the high watermark.
                None if measured.has_room_to_return => Freed::default(),
                None => {
                    Freed { bytes: measured.excess_bytes, inodes: measured.inodes.map_or(0, |it| it.excess) }
                }
            });
        let shortage = self.pressure_of(directory).and_then(|measured| measured.shortage);
        Need {
            is_saturated: directory.state == "saturated",
            missing,
            deleted_bytes: shortage.map_or(0, |it| it.deleted_bytes),
        }
    }

    /// The directories that are or will soon be nearly full.
    fn short(&self) -> impl Iterator<Item = &Directory> {
        self.report.directories.iter().filter(|directory| match self.pressure_of(directory) {
            _ if directory.state != "online" => directory.state == "saturated",
            Some(measured) => measured.level > Level::Normal || measured.is_full_soon,
            None => directory.usable_bytes < directory.total_bytes / SCARCE,
        })
    }
}

/// The state in which `shortage` was measured. With its `earlier` state, a directory that has filled between the two
/// requests would appear online, with its released ballast as free space.
fn state_during(shortage: Shortage, earlier: &str) -> &str {
    match (earlier, shortage.is_saturated) {
        ("online", Some(true)) => "saturated",
        ("saturated", Some(false)) => "online",
        _ => earlier,
    }
}

/// The facts about one broker, and the advice for its short directories.
pub(super) type Advised<'a> = anyhow::Result<(Snapshot, Vec<(&'a Directory, Advice)>)>;

/// Collects suggestions for freeing disk space on the broker, and formats them as text or JSON.
pub(super) async fn advise(client: BrokerClient<'_>, json: bool) -> anyhow::Result<String> {
    let admin = client.admin;
    let style = Style { connection: &client.connection(), is_for_script: is_for_script(json) };
    let brokers = [BrokerState::read(client).await?];
    let [broker] = &brokers;
    let (facts, mut advised) = gather(admin, &brokers, &[], TOPICS_MAX, &mut Middles::new()).await?;

    let mut report = BrokerAdvice { broker: broker.report.broker, directories: Vec::new() };
    let (_, directories) = advised.pop().transpose()?.unwrap_or_default();
    for (directory, advice) in directories {
        let measured = broker.pressure_of(directory);
        let are_inodes_short = measured.is_some_and(DirectoryPressure::is_short_of_inodes);
        let suggest =
            advice.remedies.iter().map(|it| Suggestion::new(it, &facts.inventory, &style, are_inodes_short));
        let options = join_all(suggest.map(|suggestion| suggestion.with_undo(admin))).await;
        let notes = explanations(&advice, &style);
        report.directories.push(DirectoryAdvice::new(
            directory,
            measured,
            broker.need_of(directory),
            options,
            notes,
        ));
    }
    Ok(if json { serde_json::to_string_pretty(&report)? + "\n" } else { report.to_string() })
}

/// Whether to add `--yes` to the suggested commands. It is added for JSON output and without a terminal, because a
/// script cannot answer a confirmation prompt.
pub(super) fn is_for_script(json: bool) -> bool {
    json || !is_interactive()
}

/// Returns the advice for each of `brokers`, and the facts that its losses follow from. It considers the `largest` topics
/// of each directory, and the named `topics`. Their partitions are added to `middles` if they are new. If topics are
/// named, only they get remedies.
pub(super) async fn gather<'a>(
    admin: &Admin,
    brokers: &'a [BrokerState<'_>],
    topics: &[String],
    largest: usize,
    middles: &mut Middles,
) -> anyhow::Result<(Facts, Vec<Advised<'a>>)> {
    if brokers.iter().all(|broker| broker.short().next().is_none()) {
        return Ok((
            Facts::default(),
            brokers.iter().map(|_| Ok((Snapshot::default(), Vec::new()))).collect(),
        ));
    }
    let mut facts = Facts::gather(admin).await?;
    let drafts = join_all(brokers.iter().map(|broker| Draft::new(broker, &facts, topics, largest))).await;
    facts.measure(admin, drafts.iter().flatten().flat_map(Draft::topics), middles).await;
    let middles = &*middles;
    let advised =
        join_all(drafts.into_iter().map(async |draft| draft?.advise(&facts, topics, middles).await)).await;
    Ok((facts, advised))
}
