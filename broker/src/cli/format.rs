//! `plimsoll format`

mod features;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use metadata::quorum::migration::Owner;
use metadata::quorum::{
    Folder, RECOVERY_ADVICE, Voter, force_new_quorum, forced_quorum, has_begun, record_initial_voters,
    recorded_initial_voters,
};
use security::sasl::{Secret, parse_scram_argument};
use storage::{DirectoryLocks, MetaProperties};
use uuid::Uuid;
use wire::ids::{BrokerId, DirectoryId, QUORUM_DIRECTORY};
use wire::records::metadata::UserScramCredentialRecord;

use crate::api::controller::PriorState;
use crate::config::{self, BrokerConfig, NodeConfig, metadata_dir};
use crate::credentials::bootstrap;
use crate::node::{InitialVotersError, advertised_address, directories, lock_directories, quorum_path};
use features::Features;

/// Prepares a node's log directories for a cluster, with the flags of `kafka-storage format`.
#[derive(Debug, Args)]
#[command(args_override_self = true, infer_long_args = true)]
pub(super) struct Format {
    /// The node's server.properties.
    #[arg(short, long)]
    config: PathBuf,
    /// The cluster's id: the same for all its nodes.
    #[arg(short = 't', long, allow_hyphen_values = true)]
    cluster_id: String,
    /// Skip directories that are already formatted.
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// Last resort when no controller has the metadata any more: move the old quorum files aside and permit
    /// one new, empty quorum beside the partition data. Afterwards `plimsoll rebuild-topics` registers the
    /// topics again.
    #[arg(long, conflicts_with = "no_initial_controllers")]
    force_new_quorum: bool,
    /// Add a SCRAM user to a new cluster; repeat it for more. Give every initial controller the same users.
    #[arg(short = 'S', long, value_name = "SCRAM-SHA-256=[name=NAME,password=PASSWORD]")]
    add_scram: Vec<Secret>,
    #[command(flatten)]
    features: Features,
    #[command(flatten)]
    quorum: Quorum,
}

/// The way in which a controller joins its quorum.
#[derive(Debug, Default, Args)]
#[group(multiple = false)]
struct Quorum {
    /// Make this controller the only initial voter; others can be added later.
    #[arg(short, long)]
    standalone: bool,
    /// The initial voters: the same list on all of them. Each needs its own DIRECTORY-ID from `plimsoll
    /// random-uuid`.
    #[arg(
        short = 'I',
        long,
        value_name = "ID@HOST:PORT:DIRECTORY-ID,...",
        value_delimiter = ',',
        value_parser = initial_controller
    )]
    initial_controllers: Vec<(BrokerId, Voter)>,
    /// Start without initial voters, and wait to be added to an existing quorum.
    #[arg(short = 'N', long)]
    no_initial_controllers: bool,
}

impl Format {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let config = BrokerConfig::read(&config::load(&self.config, &[])?)?;
        match lock_directories(&config, &NodeConfig::read(&config)?) {
            Ok(locks) => self.run_with(&locks),
            // Provisioning scripts repeat `format --ignore-formatted` while the node runs.
            Err(in_use) if self.is_done(&config) => {
                println!("{} is formatted and in use, and is left as it is", in_use.0.display());
                Ok(())
            }
            Err(in_use) => Err(in_use.into()),
        }
    }

    /// Whether every directory is accepted as formatted, and no new quorum is to be forced.
    fn is_done(&self, config: &BrokerConfig) -> bool {
        let is_accepted =
            |directory: &PathBuf| matches!(self.identity(directory, BrokerId(config.node_id)), Ok(Some(_)));
        !self.force_new_quorum && directories(config).iter().all(is_accepted)
    }

    /// Formats the directories, which the caller has locked.
    pub(super) fn run_with(self, locks: &DirectoryLocks) -> anyhow::Result<()> {
        let config = BrokerConfig::read(&config::load(&self.config, &[])?)?;
        let node_id = BrokerId(config.node_id);
        let node = NodeConfig::read(&config)?;
        let initial_voters = self.quorum.initial_voters(node_id, &node)?;

        // Only a controller that starts a new quorum needs initial feature levels. Other nodes get them from the
        // cluster.
        let is_new = node.is_controller && (self.force_new_quorum || !has_begun(&quorum_path(&config)));
        let levels = if is_new { self.features.levels(node.voters.is_empty())? } else { Vec::new() };
        let users = self.add_scram.iter().map(|argument| parse_scram_argument(argument.expose()));
        let users = users.collect::<Result<Vec<_>, _>>()?;

        // Check every directory before writing to any of them.
        let identities = directories(&config)
            .into_iter()
            .map(|directory| Ok((self.identity(&directory, node_id)?, directory)));
        let identities = identities.collect::<anyhow::Result<Vec<_>>>()?;
        let quorum = quorum_path(&config);
        // If Apache Kafka has already formatted every directory, succeed without writing: containers run `format`
        // at every start, and the disk may be full.
        let is_kafkas = Owner::of(&quorum) == Some(Owner::Kafka) && !self.force_new_quorum;
        if is_kafkas && identities.iter().all(|(found, _)| found.is_some()) {
            println!("{} holds Apache Kafka's metadata, and is left as it is", quorum.display());
            return Ok(());
        }

        let metadata = identities.iter().find(|(_, directory)| *directory == metadata_dir(&config));
        if self.force_new_quorum {
            if let (Some((Some(identity), _)), Some(initial_voters)) = (metadata, &initial_voters) {
                check_directory_id(initial_voters, identity)?;
            }
            check_stopped_controller(&node)?;
            force(locks, &directories(&config), &metadata_dir(&config))?;
        } else if node.is_controller {
            let is_alone = initial_voters
                .as_ref()
                .map_or(node.voters.len() == 1, |initial_voters| initial_voters.keys().eq([&node_id]));
            check_bootstrap(&directories(&config), &quorum, is_alone)?;
        }

        let metadata_lock = locks.get_or_create(&metadata_dir(&config))?;
        add_users(&users, &config, &node)?;
        if !levels.is_empty() {
            let directory = metadata_dir(&config);
            bootstrap::write_features(&directory, &levels)
                .with_context(|| format!("cannot record the feature levels in {}", directory.display()))?;
        }

        for (found, directory) in identities {
            let is_new = found.is_none();
            let mut identity = found.unwrap_or_else(|| MetaProperties {
                cluster_id: self.cluster_id.clone(),
                node_id,
                directory_id: Some(DirectoryId::random()),
            });
            if let Some(initial_voters) =
                initial_voters.clone().filter(|_| directory == metadata_dir(&config))
            {
                record(initial_voters, &Folder::locked(metadata_lock.clone())?, &mut identity, is_new)?;
            }
            // Write `meta.properties` last, so that an interrupted run formats the directory again.
            if is_new {
                identity.format(&locks.get_or_create(&directory)?)?;
                println!("formatted {} for cluster {}", directory.display(), self.cluster_id);
            }
        }

        for finding in config::review(&self.config)?.iter().filter(|finding| finding.blocks) {
            eprintln!("warning: the node will not start, because {finding}");
        }
        Ok(())
    }

    /// Reads a directory's `meta.properties`, or returns `None` if it is unformatted. A formatted directory is an
    /// error unless it belongs to this node and cluster and `--ignore-formatted` is given.
    fn identity(&self, directory: &Path, node_id: BrokerId) -> anyhow::Result<Option<MetaProperties>> {
        let Some(found) = MetaProperties::read(directory)? else { return Ok(None) };
        let shown = directory.display();
        if found.cluster_id != self.cluster_id || found.node_id != node_id {
            bail!("{shown} belongs to node {} of cluster {} already", found.node_id, found.cluster_id);
        }
        if !self.ignore_formatted {
            bail!("{shown} is formatted already; --ignore-formatted accepts that");
        }
        Ok(Some(found))
    }
}

impl Quorum {
    /// Returns the initial voters that the command-line flags specify. A voter's directory id is nil if it has not
    /// been chosen yet.
    fn initial_voters(
        &self,
        node_id: BrokerId,
        node: &NodeConfig,
    ) -> anyhow::Result<Option<BTreeMap<BrokerId, Voter>>> {
        let flag = match self {
            Self { standalone: true, .. } => "--standalone",
            // An empty voter set tells a controller to join an existing quorum. The flag has no effect on a
            // broker-only node, or on a controller that is listed in `controller.quorum.voters`.
            Self { no_initial_controllers: true, .. } => {
                let is_voter = node.voters.iter().any(|voter| voter.id == node_id.0);
                return Ok((node.is_controller && !is_voter).then(BTreeMap::new));
            }
            Self { initial_controllers, .. } if !initial_controllers.is_empty() => "--initial-controllers",
            _ if node.is_controller && node.voters.is_empty() => bail!(
                "controller.quorum.voters is not set: a controller needs --standalone, --initial-controllers or \
                 --no-initial-controllers"
            ),
            _ => return Ok(None),
        };
        if !node.voters.is_empty() {
            bail!("{flag} is only allowed without controller.quorum.voters, which sets the initial voters");
        }
        let Some(endpoint) = node.controller_listeners.first().filter(|_| node.is_controller) else {
            if self.standalone {
                bail!("--standalone is only allowed where process.roles has controller");
            }
            return Ok(None);
        };
        let listener = endpoint.listener.clone();
        if self.standalone {
            let (host, port) = advertised_address(node, &listener);
            return Ok(Some([(node_id, Voter { directory: Uuid::nil(), listener, host, port })].into()));
        }
        let mut initial_voters = BTreeMap::new();
        for (id, voter) in &self.initial_controllers {
            let voter = Voter { listener: listener.clone(), ..voter.clone() };
            if initial_voters.insert(*id, voter).is_some() {
                bail!("--initial-controllers has {id} twice: each controller needs a node.id of its own");
            }
        }
        Ok(Some(initial_voters))
    }
}

/// Saves the `--add-scram` users in a controller's metadata directory. The controller needs them to write a new
/// cluster's first metadata, or to authenticate while joining a quorum. On a broker-only node this only prints a
/// notice.
fn add_users(
    users: &[UserScramCredentialRecord],
    config: &BrokerConfig,
    node: &NodeConfig,
) -> anyhow::Result<()> {
    if users.is_empty() {
        return Ok(());
    }
    if !node.is_controller {
        println!("--add-scram has no effect on a broker, which gets its users from the controllers");
        return Ok(());
    }
    if has_begun(&quorum_path(config)) {
        println!("--add-scram adds no users to a cluster that has metadata: use `plimsoll user add`");
    }
    let directory = metadata_dir(config);
    bootstrap::write(&directory, users)
        .with_context(|| format!("cannot record the SCRAM users in {}", directory.display()))
}

/// Returns a message if the metadata is lost: `quorum` has no files although the cluster has run before. Fails if
/// it finds Apache Kafka's metadata instead.
pub(super) fn lost_metadata(
    directories: &[PathBuf],
    quorum: &Path,
) -> Result<Option<String>, InitialVotersError> {
    if has_begun(quorum) || forced_quorum(quorum).is_some() {
        return Ok(None);
    }
    match PriorState::find(directories, quorum) {
        Some(PriorState::KafkaMetadata(folder)) => Err(InitialVotersError::Kafkas { folder }),
        found => {
            Ok(found.map(|evidence| format!("{} holds no metadata although {evidence}", quorum.display())))
        }
    }
}

/// Refuses to format the only voter of an existing cluster that has lost its metadata. Formatting is allowed if there
/// are other voters, because this controller can fetch the metadata from them.
fn check_bootstrap(directories: &[PathBuf], quorum: &Path, is_alone: bool) -> anyhow::Result<()> {
    match lost_metadata(directories, quorum)? {
        Some(loss) if is_alone => bail!(
            "{loss}, so no new quorum is created (--no-initial-controllers rejoins an existing one). {RECOVERY_ADVICE}"
        ),
        Some(loss) => println!("{loss}: this controller will fetch the metadata from the others"),
        None => {}
    }
    Ok(())
}

/// Releases up to 0.3.0 do not lock a directory that holds only metadata, so their port is the only sign of them.
fn check_stopped_controller(node: &NodeConfig) -> anyhow::Result<()> {
    if !node.is_controller {
        bail!("--force-new-quorum is only allowed where process.roles has controller");
    }
    if let Some(address) = bound_controller_address(node) {
        bail!("{address} is in use: stop the controller before --force-new-quorum");
    }
    Ok(())
}

/// The address of a controller listener that another process has bound.
pub(super) fn bound_controller_address(node: &NodeConfig) -> Option<String> {
    let mut addresses = node.controller_listeners.iter().map(|endpoint| endpoint.address());
    addresses
        .find(|address| TcpListener::bind(address).is_err_and(|error| error.kind() == ErrorKind::AddrInUse))
}

/// Carries out `--force-new-quorum`. Refuses if the metadata still exists, in Apache Kafka's format or in another
/// directory.
pub(super) fn force(
    locks: &DirectoryLocks,
    directories: &[PathBuf],
    metadata_dir: &Path,
) -> anyhow::Result<()> {
    let quorum = &metadata_dir.join(QUORUM_DIRECTORY);
    match PriorState::find(directories, quorum) {
        Some(PriorState::KafkaMetadata(folder)) => return Err(InitialVotersError::Kafkas { folder }.into()),
        Some(PriorState::MetadataElsewhere(other)) => {
            bail!(
                "{} holds metadata: set metadata.log.dir to its parent instead of forcing a new quorum",
                other.display()
            )
        }
        _ => {}
    }
    let folder = Folder::locked(locks.get_or_create(metadata_dir)?)?;
    let backup = force_new_quorum(&folder).with_context(|| format!("cannot prepare {}", quorum.display()))?;
    if let Some(backup) = backup {
        println!("moved the old quorum files to {}", backup.display());
    }
    println!(
        "the next start creates an empty quorum, and the brokers keep their logs as -stray directories; once all brokers \
         run, `plimsoll rebuild-topics --broker HOST:PORT` registers the topics again"
    );
    Ok(())
}

fn check_directory_id(
    initial_voters: &BTreeMap<BrokerId, Voter>,
    identity: &MetaProperties,
) -> anyhow::Result<()> {
    let actual = identity.directory_id.unwrap_or_default();
    match initial_voters.get(&identity.node_id).map(|own| DirectoryId(own.directory)) {
        Some(chosen) if ![DirectoryId::UNASSIGNED, actual].contains(&chosen) => {
            bail!(
                "--initial-controllers has directory {chosen} for this node, which is formatted as {actual}"
            )
        }
        _ => Ok(()),
    }
}

/// Records the initial voters, unless they are already known.
fn record(
    mut initial_voters: BTreeMap<BrokerId, Voter>,
    folder: &Folder,
    identity: &mut MetaProperties,
    is_new: bool,
) -> anyhow::Result<()> {
    let quorum = folder.directory();
    let place = || format!("cannot record the initial voters in {}", quorum.display());
    if !is_new && (has_begun(quorum) || recorded_initial_voters(quorum).with_context(place)?.is_some()) {
        return Ok(());
    }
    // If only `meta.properties` was lost, reuse the old directory id, by which the quorum still knows this voter.
    if has_begun(quorum)
        && let Ok(Some(recorded)) = recorded_initial_voters(quorum)
        && let Some(own) = recorded.get(&identity.node_id).filter(|own| !own.directory.is_nil())
    {
        identity.directory_id = Some(DirectoryId(own.directory));
        return Ok(());
    }
    if let Some(own) = initial_voters.get_mut(&identity.node_id) {
        let chosen = DirectoryId(own.directory);
        if chosen == DirectoryId::UNASSIGNED {
            own.directory = identity.directory_id.unwrap_or_default().0;
        } else if is_new {
            identity.directory_id = Some(chosen);
        }
    }
    check_directory_id(&initial_voters, identity)?;
    record_initial_voters(folder, &initial_voters).with_context(place)
}

fn initial_controller(text: &str) -> Result<(BrokerId, Voter), &'static str> {
    let parse = || {
        let (id, place) = text.trim().split_once('@')?;
        let (address, directory) = place.rsplit_once(':')?;
        let directory: DirectoryId = directory.parse().ok()?;
        let (host, port) = wire::address::split(address).filter(|(host, _)| !host.is_empty())?;
        let id = id.parse().ok().filter(|id| *id >= 0)?;
        let voter = Voter { directory: directory.0, listener: String::new(), host: host.to_owned(), port };
        (port > 0 && directory != DirectoryId::UNASSIGNED).then_some((BrokerId(id), voter))
    };
    parse().ok_or(
        "id@host:port:directory-id is expected, with an id of `plimsoll random-uuid` for each directory",
    )
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        format: Format,
    }

    const VOTERS: &str = "1@a:9093:AAAAAAAAAAAAAAAAAAAB-Q,2@[::1]:9094:AAAAAAAAAAAAAAAAAAAB-g";

    /// Formats node 1 in `root`.
    fn format(root: &Path, more: &str, flags: &[&str]) -> Result<(), String> {
        let file = root.join("server.properties");
        let text = format!(
            "process.roles=controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n\
             listeners=CONTROLLER://127.0.0.1:9093\nlog.dirs={}/data\n{more}\n",
            root.display()
        );
        std::fs::write(&file, text).unwrap();
        let line = ["format", "-t", "cluster", "-c", file.to_str().unwrap()];
        let line = Line::try_parse_from(line.iter().chain(flags)).map_err(|error| error.to_string())?;
        line.format.run().map_err(|error| format!("{error:#}"))
    }

    fn recorded(root: &Path) -> Option<BTreeMap<BrokerId, Voter>> {
        recorded_initial_voters(&root.join("data/__cluster_metadata-0")).unwrap()
    }

    fn directory(root: &Path) -> Uuid {
        MetaProperties::read(&root.join("data")).unwrap().unwrap().directory_id.unwrap().0
    }

    #[test]
    fn format_records_the_initial_voters() {
        let root = tempfile::tempdir().unwrap();
        format(root.path(), "", &["--standalone"]).unwrap();
        let listener = "CONTROLLER".to_owned();
        let host = "127.0.0.1".to_owned();
        let alone = Voter { directory: directory(root.path()), listener, host, port: 9093 };
        assert_eq!(recorded(root.path()), Some([(BrokerId(1), alone)].into()));

        let root = tempfile::tempdir().unwrap();
        format(root.path(), "", &["--initial-controllers", VOTERS]).unwrap();
        let initial_voters = recorded(root.path()).unwrap();
        assert_eq!(initial_voters[&BrokerId(1)].directory, directory(root.path()));
        assert_eq!(
            (initial_voters[&BrokerId(2)].host.as_str(), initial_voters[&BrokerId(2)].port),
            ("::1", 9094)
        );
        format(root.path(), "", &["--standalone", "--ignore-formatted"]).unwrap();
        assert_eq!(recorded(root.path()), Some(initial_voters), "what is formatted stays as it is");

        let root = tempfile::tempdir().unwrap();
        format(root.path(), "", &["--no-initial-controllers"]).unwrap();
        assert_eq!(recorded(root.path()), Some(BTreeMap::new()));

        let root = tempfile::tempdir().unwrap();
        format(root.path(), "controller.quorum.voters=1@127.0.0.1:9093", &[]).unwrap();
        assert_eq!(recorded(root.path()), None);

        for (voter, expected) in [(1, None), (2, Some(BTreeMap::new()))] {
            let root = tempfile::tempdir().unwrap();
            let voters = format!("controller.quorum.voters={voter}@127.0.0.1:9093");
            format(root.path(), &voters, &["-N", "-g", "--ignore"]).unwrap();
            assert_eq!(recorded(root.path()), expected);
        }
    }

    #[test]
    fn a_refusal_names_the_flag_and_what_is_allowed() {
        let root = tempfile::tempdir().unwrap();
        let voters = "controller.quorum.voters=1@127.0.0.1:9093";
        for (more, flags, expected) in [
            ("", &[][..], "needs --standalone, --initial-controllers or --no-initial-controllers"),
            ("", &["--standalone", "--no-initial-controllers"], "cannot be used with"),
            ("", &["--initial-controllers", "1@a:9093"], "'1@a:9093' for '--initial-controllers"),
            ("", &["--initial-controllers", "1@a:9093"], "id@host:port:directory-id is expected"),
            ("", &["--initial-controllers", &format!("{VOTERS},{VOTERS}")], "has 1 twice"),
            (voters, &["--standalone"], "--standalone is only allowed without controller.quorum.voters"),
        ] {
            let error = format(root.path(), more, flags).unwrap_err();
            assert!(error.contains(expected), "{error}");
            assert!(!root.path().join("data").exists());
        }
    }
}
