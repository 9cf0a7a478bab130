//! Directories that Apache Kafka wrote can be imported, also on a full disk, and handed back to Kafka.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, MetadataRequest, ShareGroupHeartbeatRequest};
use metadata::quorum::migration::SavedLog;
use quotafs::durability::Survives;
use quotafs::fault::{Effect, Only, Operation, Rule};
use quotafs::{MIB, QuotaDir};
use rustix::process::Signal;

use super::records::{batch, fetch, produce, values};
use super::server::{CLUSTER_ID, Server, properties};
use super::{CURRENT, FIXTURES, topics};

const VERSIONS: [&str; 2] = ["3.9.2", "4.4.0"];
const QUORUM: &str = "__cluster_metadata-0";
const LOCKOUT: &str = "run-plimsoll-migrate-export-before-starting-kafka.log";

/// A Kafka node's directory on a disk of its own.
struct KafkaNode {
    disk: QuotaDir,
    /// A symlink to the data directory. The properties file is written next to the symlink.
    data: PathBuf,
    _outside: tempfile::TempDir,
}

impl KafkaNode {
    fn unpack(version: &str) -> Self {
        let (disk, outside) =
            (QuotaDir::builder().power_loss().build().unwrap(), tempfile::tempdir().unwrap());
        super::unpack(&Path::new(FIXTURES).join(format!("kafka-{version}.tar.gz")), disk.path());
        disk.crash(Survives::Everything).unwrap();
        let data = outside.path().join("data");
        std::os::unix::fs::symlink(disk.path().join("data"), &data).unwrap();
        Self { disk, data, _outside: outside }
    }

    fn leave_free(&self, bytes: u64) {
        self.disk.set_quota(self.disk.status().unwrap().mount.used_bytes + bytes).unwrap();
    }
}

fn plimsoll(data: &Path, arguments: &[&str]) -> (bool, String) {
    let mut command = Command::new(CURRENT);
    let Output { status, stdout, stderr } =
        command.args(arguments).arg("-c").arg(properties(data)).output().unwrap();
    (status.success(), String::from_utf8([stdout, stderr].concat()).unwrap())
}

fn succeeds(data: &Path, arguments: &[&str]) -> String {
    let (is_success, output) = plimsoll(data, arguments);
    assert!(is_success, "{output}");
    output
}

/// Every file below `root` with its content, except the lock.
fn files(root: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in root.read_dir().unwrap().map(Result::unwrap).filter(|entry| entry.file_name() != ".lock") {
        let name = PathBuf::from(entry.file_name());
        if entry.path().is_dir() {
            found.extend(files(&entry.path()).into_iter().map(|(path, content)| (name.join(path), content)));
        } else {
            found.insert(name, fs::read(entry.path()).unwrap());
        }
    }
    found
}

fn top_level(data: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    files(&data.join(QUORUM)).into_iter().filter(|(path, _)| path.iter().count() == 1).collect()
}

fn kept(data: &Path, prefix: &str) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = data.join(QUORUM).read_dir().unwrap().map(Result::unwrap);
    let backups = entries.filter(|entry| entry.file_name().to_str().unwrap().starts_with(prefix));
    backups.flat_map(|entry| files(&entry.path())).collect()
}

async fn verify(server: &Server) {
    let numbers: Vec<_> = (1..=100).map(|number| number.to_string()).collect();
    assert_eq!(values(&fetch(&server.client, "orders", 0).await), numbers);
    assert_eq!(topics::config(&server.client, (2, "orders"), "retention.ms").await.unwrap(), "-1");
    let metadata = server.client.call(MetadataRequest::default().with_topics(None)).await.unwrap();
    let topics =
        metadata.topics.iter().map(|topic| (topic.name.as_ref().unwrap().as_str(), topic.partitions.len()));
    assert_eq!(topics.collect::<Vec<_>>(), [("orders", 3)]);
}

#[tokio::test]
async fn a_node_without_a_free_byte_is_rescued() {
    for version in VERSIONS {
        let node = KafkaNode::unpack(version);
        node.leave_free(0);
        let before = files(&node.data);
        assert!(succeeds(&node.data, &["migrate", "check"]).contains("the disk is full"));
        assert!(
            succeeds(&node.data, &["migrate", "import", "--dry-run"]).contains("topics: 1, partitions: 3")
        );
        succeeds(&node.data, &["format", "--standalone", "--ignore-formatted", "-t", CLUSTER_ID]);
        assert_eq!(files(&node.data), before);
        for ending in [Signal::KILL, Signal::TERM] {
            let server = Server::start(CURRENT.as_ref(), &node.data).await;
            verify(&server).await;
            server.stop(ending).await;
        }
        let server = Server::start(CURRENT.as_ref(), &node.data).await;
        node.leave_free(100 * MIB);
        assert_eq!(produce(&server.client, "orders", None, batch(0, "next")).await, 100);
        super::server::until("the quorum's files have their usual size", async || {
            (metadata::quorum::capacity_bytes(&node.data.join(QUORUM)) >= 4 * MIB).then_some(())
        })
        .await;
        server.stop(Signal::TERM).await;
    }
}

#[tokio::test]
async fn the_missing_space_is_stated_exactly() {
    let node = KafkaNode::unpack("4.4.0");
    // Hard-link every file, so that the import cannot free space by deleting files.
    for (number, path) in files(&node.data).keys().enumerate() {
        fs::hard_link(node.data.join(path), node.disk.path().join(number.to_string())).unwrap();
    }
    node.leave_free(0);
    let before = files(&node.data);
    let (is_success, output) = plimsoll(&node.data, &["migrate", "import"]);
    assert!(!is_success);
    let found = regex::Regex::new(r"needs (\d+) more free bytes").unwrap().captures(&output).unwrap();
    let missing_bytes: u64 = found[1].parse().unwrap();
    node.leave_free(missing_bytes - 4096);
    assert!(!plimsoll(&node.data, &["migrate", "import"]).0);
    assert_eq!(files(&node.data), before);
    node.leave_free(missing_bytes);
    let server = Server::start(CURRENT.as_ref(), &node.data).await;
    verify(&server).await;
    server.stop(Signal::TERM).await;
}

#[test]
fn no_space_is_taken_from_a_directory_that_is_not_the_nodes() {
    for (identity, refusal) in [
        (Some((CLUSTER_ID, 2)), Some("belongs to node 2")),
        (Some(("4L6g3nShT-eMCtK--X86sw", 1)), Some("belongs to cluster 4L6g3nShT-eMCtK--X86sw")),
        (None, None),
    ] {
        let node = KafkaNode::unpack("4.4.0");
        let other = node.disk.path().join("other");
        fs::create_dir_all(other.join("t-0")).unwrap();
        fs::write(other.join("t-0/00000000000000000000.log.deleted"), [1; 8192]).unwrap();
        if let Some((cluster_id, node_id)) = identity {
            let text = format!("version=1\ncluster.id={cluster_id}\nnode.id={node_id}\n");
            fs::write(other.join("meta.properties"), text).unwrap();
        }
        let config = properties(&node.data);
        let log_dirs = format!("log.dirs={},{}\n", node.data.display(), other.display());
        fs::write(&config, fs::read_to_string(&config).unwrap() + &log_dirs).unwrap();
        node.leave_free(0);
        let (own, foreign) = (files(&node.data), files(&other));
        let output = Command::new(CURRENT).args(["migrate", "import", "-c"]).arg(config).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.success(), refusal.is_none(), "{error}");
        assert_eq!(files(&other), foreign);
        if let Some(refusal) = refusal {
            assert!(error.contains(refusal), "{error}");
            assert_eq!(files(&node.data), own);
        }
    }
}

#[test]
fn an_export_without_room_changes_nothing() {
    let node = KafkaNode::unpack("4.4.0");
    succeeds(&node.data, &["migrate", "import"]);
    let ballast = node.data.join(".plimsoll_ballast");
    for (path, content) in [(&node.data.join(".plimsoll_saturated"), &[][..]), (&ballast, &[1; 4096])] {
        fs::write(path, content).unwrap();
        node.leave_free(0);
        let before = files(&node.data);
        for arguments in [&["migrate", "export", "--dry-run"][..], &["migrate", "export"]] {
            let (is_success, output) = plimsoll(&node.data, arguments);
            assert!(!is_success && output.contains("more free bytes"), "{output}");
        }
        assert_eq!(files(&node.data), before);
        node.leave_free(MIB);
    }
    fs::write(&ballast, vec![1; 64 << 10]).unwrap();
    node.leave_free(0);
    succeeds(&node.data, &["migrate", "export"]);
    assert!(!ballast.exists());
}

#[test]
fn commands_finish_when_their_output_is_closed() {
    let node = KafkaNode::unpack("4.4.0");
    for arguments in [&["migrate", "check"][..], &["migrate", "import"], &["check"]] {
        let mut command = Command::new(CURRENT);
        command.args(arguments).arg("-c").arg(properties(&node.data)).stdout(std::io::pipe().unwrap().1);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    assert!(succeeds(&node.data, &["migrate", "import"]).contains("already"));
}

#[tokio::test]
async fn everything_survives_an_export_and_an_import() {
    let root = tempfile::tempdir().unwrap();
    super::unpack(&Path::new(FIXTURES).join("data-5eecb23.tar.gz"), root.path());
    let data = root.path().join("killed");
    let before = files(&data);
    succeeds(&data, &["migrate", "export", "--dry-run"]);
    assert_eq!(files(&data), before);
    assert!(succeeds(&data, &["migrate", "export"]).contains("needs Apache Kafka 4.3"));
    assert!(succeeds(&data, &["migrate", "export"]).contains("already"));
    assert_eq!(top_level(&data).len(), 2, "a snapshot and quorum-state");
    super::verify(&data).await;
    assert!(data.join(QUORUM).join(LOCKOUT).exists());
}

#[tokio::test]
async fn the_export_of_a_saturated_node_assigns_no_replica_to_a_reserve() {
    let node = KafkaNode::unpack("4.4.0");
    let server = Server::start(CURRENT.as_ref(), &node.data).await;
    crate::one_node::create(&server.client, "full").await;
    produce(&server.client, "full", None, batch(0, "first")).await;
    node.leave_free(0);
    let uses_reserve = || {
        let identity = (CLUSTER_ID, wire::ids::BrokerId(1), wire::ids::DirectoryId::UNASSIGNED);
        // Tolerate a failed read, because the running controller may be in the middle of a write.
        let image = SavedLog::read(&node.data.join(QUORUM), identity, &BTreeMap::new()).ok()?.image();
        let mut partitions = image.topics().flat_map(|topic| topic.partitions.values());
        Some(partitions.any(|partition| partition.directories.iter().any(|id| id.is_reserve())))
    };
    let large = ".".repeat(100_000);
    tokio::select! {
        _ = produce(&server.client, "full", None, batch(0, &large)) => panic!("the disk is not full"),
        () = crate::wait::until("replicas serve from the reserve", async || uses_reserve() == Some(true)) => {}
    }
    server.stop(Signal::TERM).await;
    assert_eq!(uses_reserve(), Some(true));

    node.leave_free(100 * MIB);
    succeeds(&node.data, &["migrate", "export"]);
    assert_eq!(uses_reserve(), Some(false));
}

#[tokio::test]
async fn a_cluster_of_kafka_3_9_gets_no_records_that_it_could_not_read() {
    let node = KafkaNode::unpack("3.9.2");
    let server = Server::start(CURRENT.as_ref(), &node.data).await;
    let unsupported = ResponseError::UnsupportedVersion.code();
    assert_eq!(
        server.client.call(ConsumerGroupHeartbeatRequest::default()).await.unwrap().error_code,
        unsupported
    );
    assert_eq!(
        server.client.call(ShareGroupHeartbeatRequest::default()).await.unwrap().error_code,
        unsupported
    );
    server.stop(Signal::TERM).await;
    let saved = node.data.with_extension("saved");
    succeeds(&node.data, &["migrate", "save", saved.to_str().unwrap()]);
    let image = metadata::quorum::migration::SavedLog::load(&saved).unwrap().image();
    assert_eq!(image.features().collect::<Vec<_>>(), [("metadata.version", 21)]);
    assert!(image.brokers().all(|broker| broker.cordoned.is_none()));
}

#[tokio::test]
async fn a_running_node_is_left_alone() {
    let node = KafkaNode::unpack("4.4.0");
    let server = Server::start(CURRENT.as_ref(), &node.data).await;
    let (is_success, output) = plimsoll(&node.data, &["migrate", "export"]);
    assert!(!is_success && output.contains("is in use by another process"), "{output}");
    verify(&server).await;
    server.stop(Signal::TERM).await;
}

/// Runs `plimsoll migrate <command>` with a simulated power loss at its first filesystem change, then at its second,
/// and so on. After each power loss, checks that running the command again completes it without losing data.
fn interrupt(command: &str, prepare: fn(&KafkaNode), survives: fn(u64) -> Survives) {
    use Operation::{Create, Fdatasync, Fsync, Fsyncdir, Mkdir, Rename, Rmdir, Unlink};
    let summary = |data: &Path| {
        let saved = data.with_extension("saved");
        succeeds(data, &["migrate", "save", saved.to_str().unwrap()]);
        fs::read(saved).unwrap()
    };
    let mut expected = None;
    for nth in 1.. {
        let node = KafkaNode::unpack("4.4.0");
        node.leave_free(256 << 10);
        prepare(&node);
        node.disk.crash(Survives::Everything).unwrap();
        let mut original = top_level(&node.data);
        let rule = Rule::new("power", Effect::PowerLoss(survives(nth)))
            .on([Create, Mkdir, Rename, Rmdir, Unlink, Fsync, Fdatasync, Fsyncdir])
            .at(format!("data/{QUORUM}/**"))
            .only(Only { nth: Some(nth), ..Only::default() });
        node.disk.faults().add(rule).unwrap();
        plimsoll(&node.data, &["migrate", command]);
        let has_hit = node.disk.faults().wait_for_hits("power", 1, std::time::Duration::ZERO);
        node.disk.faults().clear();
        node.disk.crash(Survives::Nothing).unwrap();

        let interrupted = top_level(&node.data);
        succeeds(&node.data, &["migrate", command]);
        let completed = top_level(&node.data);
        if !interrupted.contains_key(Path::new(LOCKOUT)) {
            let kafkas = if command == "import" { &original } else { &completed };
            assert!(
                kafkas
                    .iter()
                    .all(|(name, content)| interrupted.get(name) == Some(content) || is_derived(name)),
                "change {nth}"
            );
        }
        original.retain(|name, _| name != Path::new(LOCKOUT) && !is_derived(name));
        let kept = kept(&node.data, &format!("before-{command}"));
        assert!(original.iter().all(|(name, content)| kept.get(name) == Some(content)), "change {nth}");
        let saved = summary(&node.data);
        assert!(*expected.get_or_insert_with(|| saved.clone()) == saved, "change {nth}");
        if !has_hit {
            assert!(nth > 10);
            return;
        }
    }
}

/// Whether the file is an index, snapshot or checkpoint, which an import may delete to free space.
fn is_derived(name: &Path) -> bool {
    name.extension()
        .is_some_and(|it| ["index", "timeindex", "snapshot", "checkpoint"].iter().any(|other| it == *other))
}

#[test]
#[ignore = "long"]
fn long_an_import_survives_a_power_loss_at_any_point() {
    interrupt(
        "import",
        |_| {},
        |nth| if nth % 2 == 0 { Survives::Nothing } else { Survives::SomeBlocks(nth) },
    );
}

#[test]
fn an_export_can_be_killed_at_any_point() {
    interrupt("export", |node| drop(succeeds(&node.data, &["migrate", "import"])), |_| Survives::Everything);
}
