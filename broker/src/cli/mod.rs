//! The `plimsoll` command line. clap generates each command's `--help` text from the doc comments on its arguments.

mod advice;
mod balance;
mod broker_client;
mod brokers;
mod check;
mod completions;
mod connect;
mod container;
mod damage;
mod dev;
mod dump_log;
mod forecast;
mod format;
mod free;
mod hang_up;
mod hold;
mod log_dirs;
mod migrate;
mod noun;
mod rebuild;
mod removal;
mod server;
mod single_node;
mod status;
mod strays;
mod systemd;

use std::process::ExitCode;
use std::sync::Arc;

use admin::commands::{
    AclCommand, ConfigCommand, GroupCommand, PartitionCommand, TopicCommand, TransactionCommand, UserCommand,
};
use clap::{CommandFactory as _, Parser, Subcommand};
use storage::DirectoryLocks;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::config::Properties;
use crate::memory::BUDGET;
use crate::node::{Node, Prepared, loading};
use noun::Noun;

/// A Kafka-compatible broker that stays up when its disks fill.
#[derive(Debug, Parser)]
#[command(name = "plimsoll", version, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Minimum log level: error, warn, info, debug or trace.
    #[arg(long, global = true, env = "PLIMSOLL_LOG")]
    log_level: Option<tracing::Level>,
    /// Log in JSON, one object per line.
    #[arg(long, global = true)]
    log_json: bool,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a single-node cluster that needs no configuration.
    Dev(dev::Dev),
    /// Run a node from its server.properties.
    Server(server::Server),
    /// Run a node from the KAFKA_* and CLUSTER_ID variables of the apache/kafka image.
    ///
    /// It formats the log directories at the first start. Without a role or a controller address, the node is a
    /// cluster of its own.
    Container(container::Container),
    /// Prepare a node's log directories for a cluster.
    ///
    /// A controller without controller.quorum.voters needs --standalone, --initial-controllers or
    /// --no-initial-controllers.
    Format(format::Format),
    /// Show a cluster on one screen: quorum, brokers, disks, partitions at risk and pauses.
    Status(status::Status),
    /// Free space on the full disks of a cluster, and wait until writes resume.
    ///
    /// It lists the ways to free space, from harmless to destructive, and carries out those that you pick. With
    /// --lossless or --up-to it picks them itself, the least harmful first, until no directory is full. If none is
    /// full to begin with, it works on those that are past their high disk watermark. It waits for work under way
    /// before it deletes, and trims only as far as a directory needs.
    Free(free::Free),
    /// List, create, trim and delete topics, and write and read their records.
    Topic(Noun<TopicCommand>),
    /// Show and change the configs of topics, brokers, groups and the cluster.
    Config(Noun<ConfigCommand>),
    /// Show groups with their lag, reset their offsets, and delete them.
    Group(Noun<GroupCommand>),
    /// List open and hanging transactions, and abort them.
    Transaction(Noun<TransactionCommand>),
    /// Move partitions between brokers and disks, and elect leaders.
    Partition(Noun<PartitionCommand>),
    /// List, add and remove ACLs.
    Acl(Noun<AclCommand>),
    /// List, add and remove SCRAM users.
    User(Noun<UserCommand>),
    /// List, drain and remove brokers, and change the controllers that vote.
    Broker(Noun<brokers::BrokerVerbs>),
    /// Show a running broker's log directories, and handle deleted files, damaged records and stray logs.
    LogDirs(log_dirs::LogDirs),
    /// Even out disk use and leaders over the brokers and their log directories.
    ///
    /// It shows its plan first. If it is interrupted, run it again.
    Rebalance(balance::Rebalance),
    /// Pause or resume the cluster's automatic operations, or list the pauses.
    Hold(hold::Hold),
    /// Register topics again from stray logs and remote storage, after the metadata or the brokers' disks were lost.
    RebuildTopics(rebuild::RebuildTopics),
    /// Move a cluster from Apache Kafka to Plimsoll, or back.
    Migrate(migrate::Migrate),
    /// Verify the files of a stopped node without changing them. Exits with 1 if any is damaged.
    Check(check::Check),
    /// Print the content of segments, indexes and producer snapshots. Exits with 1 if any is damaged.
    DumpLog(dump_log::DumpLog),
    /// Print an id for a new cluster.
    RandomUuid,
    /// Print the completions for a shell, as in `source <(plimsoll completions bash)`.
    Completions(completions::Completions),
}

/// Returns the clap definition of the command line, for generating man pages and shell completions.
#[must_use]
pub fn command() -> clap::Command {
    Arguments::command()
}

/// Runs the command that the process was called with.
pub fn run() -> ExitCode {
    let arguments = Arguments::parse();
    let default = match &arguments.command {
        Command::Dev(_) => tracing::Level::WARN,
        _ => tracing::Level::INFO,
    };
    let log = crate::log_levels::start(arguments.log_level.unwrap_or(default), arguments.log_json);

    let done = execute(arguments.command);
    // Flush the log before printing the final error.
    crate::log_levels::report_suppressed();
    drop(log);
    report(done)
}

/// Runs a command line, the program's name first, in a process that has set up its own logging.
pub fn run_from(words: impl IntoIterator<Item = String>) -> ExitCode {
    match Arguments::try_parse_from(words) {
        Ok(arguments) => report(execute(arguments.command)),
        Err(error) => {
            eprint!("{error}");
            ExitCode::from(if error.use_stderr() { 2 } else { 0 })
        }
    }
}

fn execute(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Dev(dev) => block_on(dev.run()),
        Command::Server(server) => block_on(server.run()),
        Command::Container(container) => block_on(container.run()),
        Command::Status(status) => block_on(status.run()),
        Command::Free(free) => block_on(free.run()),
        Command::Topic(noun) => block_on(noun.run()),
        Command::Config(noun) => block_on(noun.run()),
        Command::Group(noun) => block_on(noun.run()),
        Command::Transaction(noun) => block_on(noun.run()),
        Command::Partition(noun) => block_on(noun.run()),
        Command::Acl(noun) => block_on(noun.run()),
        Command::User(noun) => block_on(noun.run()),
        Command::Broker(noun) => block_on(noun.run()),
        Command::Format(format) => format.run(),
        Command::Check(check) => check.run(),
        Command::Migrate(migrate) => migrate.run(),
        Command::DumpLog(dump_log) => dump_log.run(),
        Command::Rebalance(rebalance) => block_on(rebalance.run()),
        Command::Hold(hold) => block_on(hold.run()),
        Command::LogDirs(log_dirs) => block_on(log_dirs.run()),
        Command::RebuildTopics(rebuild) => block_on(rebuild.run()),
        Command::Completions(completions) => completions.run(),
        Command::RandomUuid => {
            println!("{}", wire::ids::uuid_to_string(wire::ids::random_uuid()));
            Ok(())
        }
    }
}

fn report(done: anyhow::Result<()>) -> ExitCode {
    match done.and_then(|()| check_output()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("plimsoll: {}", describe(&error));
            if let Some(hint) = connect::hint(&error) {
                eprintln!("hint: {hint}");
            }
            ExitCode::FAILURE
        }
    }
}

/// Fails if the command's output was lost, unless `plimsoll free` runs the command and will report that.
fn check_output() -> anyhow::Result<()> {
    match admin::terminal::output_error() {
        Some(error) if std::env::var_os(free::CHILD_VARIABLE).is_none() => {
            anyhow::bail!("the command has done its work, but its output was not written: {error}")
        }
        _ => Ok(()),
    }
}

/// Joins an error's causes, except those that an outer message already includes.
fn describe(error: &anyhow::Error) -> String {
    let causes = error.chain().skip(1).map(ToString::to_string);
    causes.fold(
        error.to_string(),
        |text, cause| if text.contains(&cause) { text } else { format!("{text}: {cause}") },
    )
}

fn block_on(work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    raise_file_limit();
    wire::guard::share_heaps();
    BUDGET.limit_freed_memory();
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(async {
        // With a handler, a write beyond `ulimit -f` fails with EFBIG. Without one, it ends the process silently.
        let _file_size = signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw()))?;
        work.await
    })
}

/// Raises `RLIMIT_NOFILE` to its hard limit. Logs and connections soon use up the usual 1,024 descriptors,
/// and a log that cannot be opened takes its directory offline.
fn raise_file_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        tracing::warn!(%error, "the limit of open files could not be raised");
    }
}

/// Runs a node until it receives a stop signal, and then waits until it is safe to shut down. A second signal skips
/// the wait. A signal during the shutdown itself exits the process at once.
async fn run_node(
    properties: Properties,
    locks: Option<Arc<DirectoryLocks>>,
    started: impl FnOnce(&Node),
) -> anyhow::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut stop_signal = async move || {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    };
    let mut hang_up = std::pin::pin!(hang_up::listen()?);
    let stopping = CancellationToken::new();
    let (progress, watched) = watch::channel(loading("starting"));
    let reporter = systemd::Reporter::start(watched);
    let second_signal = async {
        tokio::select! {
            () = stop_signal() => {}
            () = &mut hang_up => {}
        }
        reporter.stopping("stopping before it has started");
        stopping.cancel();
        stop_signal().await;
    };
    let starting =
        Node::start_prepared(properties, Prepared { locks, progress: Some(progress) }, stopping.cancelled());
    let Some(node) = unless_signalled(starting, second_signal).await?? else { return Ok(()) };
    started(&node);
    // SIGHUP starts the shutdown like SIGINT and SIGTERM. Unlike them, a second SIGHUP does not cut the shutdown
    // short, because a closing terminal sends several.
    tokio::select! {
        () = stop_signal() => {}
        () = hang_up => tracing::info!("received SIGHUP; shutting down"),
    }
    reporter.stopping("handing over its partitions, and stopping");
    tokio::select! {
        () = node.until_safe_to_stop() => {}
        () = stop_signal() => tracing::warn!("received a second signal; shutting down without waiting"),
    }
    unless_signalled(node.stop(), stop_signal()).await
}

async fn unless_signalled<T>(
    work: impl Future<Output = T>,
    signal: impl Future<Output = ()>,
) -> anyhow::Result<T> {
    tokio::select! {
        result = work => Ok(result),
        () = signal => Err(anyhow::anyhow!("exiting before shutdown completed")),
    }
}
