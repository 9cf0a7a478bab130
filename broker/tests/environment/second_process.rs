//! Tests of a second process, of Plimsoll or of Apache Kafka, on the directories of a node.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use directory_lock::DirectoryLock;
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::process::Signal;

use super::{BOTH, create_topic};
use crate::monitoring::process::{Process, cluster, started};
use crate::wait::until;

const CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";

/// Every path under `directory`, with a hash of its content.
fn contents(directory: &Path) -> BTreeMap<PathBuf, u64> {
    let mut all = BTreeMap::new();
    for path in directory.read_dir().unwrap().map(|entry| entry.unwrap().path()) {
        let bytes = if path.is_dir() {
            all.extend(contents(&path));
            Vec::new()
        } else {
            fs::read(&path).unwrap()
        };
        all.insert(path, BuildHasherDefault::<DefaultHasher>::new().hash_one(bytes));
    }
    all
}

/// A node of the same id with another address, as in a second container. Its `server.properties` has `more`.
fn twin(roles: &str, more: &str) -> Process {
    let [twin] = cluster([roles], &[]);
    let properties = twin.variables.iter().map(|(name, value)| {
        format!("{}={value}\n", name.trim_start_matches("KAFKA_").to_lowercase().replace('_', "."))
    });
    fs::write(twin.home.path().join("server.properties"), properties.collect::<String>() + more).unwrap();
    twin
}

/// Runs every command that writes, and asserts that each names `locked` and changes nothing under `root`.
async fn assert_all_are_refused(mut twin: Process, locked: &Path, root: &Path) {
    twin.variables.clear();
    let before = contents(root);
    let data_dir = format!("--data-dir={}", locked.display());
    let format = ["format", "-c", "server.properties", "-t", CLUSTER_ID];
    let commands: [&[&str]; 9] = [
        &["server", "server.properties"],
        &["container", "--config", "server.properties", "--", "--ignore-formatted"],
        &format,
        &[&format[..], &["--ignore-formatted", "--force-new-quorum"]].concat(),
        &["dev", "--listen=127.0.0.1:0", &data_dir],
        &["dev", "--listen=127.0.0.1:0", &data_dir, "--force-new-quorum"],
        &["migrate", "save", "-c", "server.properties", "saved"],
        &["migrate", "import", "-c", "server.properties"],
        &["migrate", "export", "-c", "server.properties"],
    ];
    for command in commands {
        let said = twin.refusal(command).await;
        assert!(said.contains(&format!("{} is in use", locked.display())), "{command:?}: {said}");
        assert_eq!(contents(root), before, "{command:?}");
    }
}

/// Pauses a node, so that any change of its files is another process's.
async fn pause(node: &Process) {
    node.signal(Signal::STOP);
    let threads = PathBuf::from(format!("/proc/{}/task", node.pid().as_raw_nonzero()));
    let is_stopped =
        |thread: PathBuf| fs::read_to_string(thread.join("stat")).is_ok_and(|it| it.contains(") T "));
    until("it is paused", async || threads.read_dir().unwrap().all(|it| is_stopped(it.unwrap().path())))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_is_refused_and_the_node_restarts_with_its_topics() {
    let [mut node] = started([BOTH], &[]).await;
    create_topic(&node, "before", 1).await;
    pause(&node).await;
    // The directory that comes first is new, and must not be created.
    let (new, data) = (node.disk.path().join("new"), node.data());
    let directories = format!("log.dirs={},{1}\nmetadata.log.dir={1}", new.display(), data.display());
    assert_all_are_refused(twin(BOTH, &directories), &data, node.disk.path()).await;

    node.signal(Signal::CONT);
    create_topic(&node, "after", 1).await;
    node.stop(Signal::TERM).await;
    node.start();
    node.until_ready().await;
    let topics = node.run(&["topic", "list", "--broker", &node.address()]).await.stdout;
    let topics = String::from_utf8(topics).unwrap();
    assert!(topics.contains("before") && topics.contains("after"), "{topics}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_keeps_others_out_even_without_its_lock_file() {
    let [node] = started(["controller"], &[]).await;
    let file = node.data().join(".lock");
    let excludes_kafka = async || {
        let opened = File::options().write(true).open(&file);
        opened.is_ok_and(|file| fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).is_err())
    };
    assert!(excludes_kafka().await);
    pause(&node).await;
    fs::remove_file(&file).unwrap();
    let twin = twin("controller", &format!("log.dirs={}", node.data().display()));
    assert_all_are_refused(twin, &node.data(), node.disk.path()).await;

    node.signal(Signal::CONT);
    until("the lock file is restored", excludes_kafka).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_directory_that_kafka_has_locked_keeps_the_quorum_closed() {
    let [mut node] = cluster([BOTH], &[]);
    let metadata = node.disk.path().join("metadata");
    node.set(&[("KAFKA_METADATA_LOG_DIR", metadata.to_str().unwrap())]);
    node.start();
    node.until_ready().await;
    node.stop(Signal::TERM).await;

    // Closing any descriptor of the file would end this process's record lock, so only the metadata is compared.
    let kafkas = File::options().write(true).open(node.data().join(".lock")).unwrap();
    fcntl_lock(&kafkas, FlockOperation::NonBlockingLockExclusive).unwrap();
    let directories = format!("log.dirs={}\nmetadata.log.dir={}", node.data().display(), metadata.display());
    assert_all_are_refused(twin(BOTH, &directories), &node.data(), &metadata).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_format_leaves_a_running_node_alone() {
    let [node] = started([BOTH], &[]).await;
    pause(&node).await;
    let before = contents(&node.data());
    let twin = twin(BOTH, &format!("log.dirs={}", node.data().display()));
    let user = "--add-scram=SCRAM-SHA-256=[name=a,password=b]";
    let output = twin.run(&["format", "-c", "server.properties", "-t", CLUSTER_ID, "-g", user]).await;
    assert!(output.status.success(), "{output:?}");
    assert_eq!(contents(&node.data()), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_without_a_lock_file_starts_on_a_disk_without_inodes() {
    let [mut node] = cluster(["controller"], &[]);
    node.disk = quotafs::QuotaDir::builder().quota(512 << 20).inodes(100).build().unwrap();
    node.set(&[("KAFKA_LOG_DIRS", node.data().to_str().unwrap())]);
    node.start();
    node.until_ready().await;
    node.stop(Signal::TERM).await;
    fs::remove_file(node.data().join(".lock")).unwrap();
    (0..).find(|number| File::create(node.disk.path().join(format!("filler-{number}"))).is_err());

    node.start();
    node.until_ready().await;
    assert!(!node.data().join(".lock").exists());
    DirectoryLock::acquire(&node.data()).unwrap_err();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_metadata_may_share_a_log_directory_under_another_path_but_two_log_directories_may_not() {
    let [mut node] = started([BOTH], &[]).await;
    node.stop(Signal::TERM).await;
    let link = node.home.path().join("link");
    symlink(node.data(), &link).unwrap();
    node.set(&[("KAFKA_METADATA_LOG_DIR", link.to_str().unwrap())]);
    node.start();
    node.until_ready().await;
    node.stop(Signal::TERM).await;

    node.set(&[("KAFKA_LOG_DIRS", &format!("{},{}", node.data().display(), link.display()))]);
    let said = node.refusal(&["container"]).await;
    assert!(said.contains("log.dirs has one directory twice"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_restores_nothing_into_a_directory_that_another_process_has_locked() {
    let [node] = started(["controller"], &[]).await;
    pause(&node).await;
    fs::rename(node.data(), node.disk.path().join("aside")).unwrap();
    fs::create_dir(node.data()).unwrap();
    let other = DirectoryLock::acquire(&node.data()).unwrap();
    node.signal(Signal::CONT);
    node.until_logged(&["cannot be restored", "is in use"]).await;
    assert_eq!(contents(&node.data()), BTreeMap::new());

    drop(other);
    node.until_logged(&["rewrote quorum files"]).await;
    DirectoryLock::acquire(&node.data()).unwrap_err();
}
