//! Tests of files and directories that are moved, deleted or unmounted under a running node.

use std::ffi::{CString, OsString};
use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kafka_protocol::messages::MetadataRequest;
use quotafs::fault::{Effect, Operation, Rule};
use rustix::mount::{MountFlags, UnmountFlags, mount, mount_bind, unmount};
use rustix::process::Signal;
use storage::{DirectoryHandle, Displacement};

use super::{BOTH, create_topic};
use crate::monitoring::process::{PLIMSOLL, Process, ROOMY, cluster, started};
use crate::wait::until;

async fn move_away(node: &Process) -> PathBuf {
    let aside = node.data().with_extension("aside");
    fs::rename(node.data(), &aside).unwrap();
    node.until_logged(&["quorum files"]).await;
    aside
}

/// Starts the stopped `nodes`, and returns the topics that the last of them knows.
async fn topics_after_start(nodes: &mut [Process]) -> Vec<String> {
    nodes.iter_mut().for_each(Process::start);
    let broker = nodes.last().unwrap();
    broker.until_ready().await;
    let response = broker.client().await.call(MetadataRequest::default().with_topics(None)).await.unwrap();
    response.topics.into_iter().map(|topic| topic.name.unwrap().to_string()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_is_moved_back_has_what_was_committed_meanwhile() {
    let [mut controller, mut broker] = started(["controller", "broker"], &[]).await;
    let aside = move_away(&controller).await;
    create_topic(&broker, "t", 1).await;
    broker.stop(Signal::TERM).await;
    controller.stop(Signal::TERM).await;

    fs::remove_dir_all(controller.data()).unwrap();
    fs::rename(aside, controller.data()).unwrap();
    assert_eq!(topics_after_start(&mut [controller, broker]).await, ["t"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_combined_node_leaves_the_name_of_its_moved_directory_free() {
    let [node] = started([BOTH], &[]).await;
    let aside = move_away(&node).await;
    node.until_logged(&["log directory is detached"]).await;
    fs::rename(aside, node.data()).unwrap();
    create_topic(&node, "t", 1).await;
    node.until_ready().await;
}

/// Runs a shell command in which `$0` is `plimsoll`, and returns its output.
async fn shell(node: &Process, line: &str) -> String {
    let mut command = tokio::process::Command::new("sh");
    let output =
        command.args(["-c", line, PLIMSOLL]).env("PLIMSOLL_BROKER", node.address()).output().await.unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Moves and deletes each of `paths` on the node's disk, and ends the node before a periodic check is likely to run.
async fn survives_the_loss_of(mut node: Process, paths: &[&str]) {
    node.start();
    node.until_ready().await;
    create_topic(&node, "t", 1).await;
    let trash = node.disk.path().join("trash");
    let mut written = String::new();
    for path in paths {
        for (is_deleted, is_killed) in [(false, false), (false, true), (true, false), (true, true)] {
            let case = format!("{path} deleted={is_deleted} killed={is_killed}");
            shell(&node, &format!(r#"echo {case} | "$0" topic produce t"#)).await;
            written += &format!("{case}\n");

            fs::create_dir(&trash).unwrap();
            fs::rename(node.disk.path().join(path), trash.join("it")).unwrap();
            if is_deleted {
                fs::remove_dir_all(&trash).unwrap();
            }
            if is_killed {
                shell(&node, r#""$0" log-dirs --restore"#).await;
            }
            node.stop(if is_killed { Signal::KILL } else { Signal::TERM }).await;
            if !is_deleted {
                fs::remove_dir_all(&trash).unwrap();
            }

            assert!(node.disk.path().join(path).exists(), "{case}");
            node.start();
            node.until_ready().await;
            assert_eq!(shell(&node, r#""$0" topic consume t"#).await, written);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_and_the_command_restore_what_a_log_directory_has_just_lost() {
    let [node] = cluster([BOTH], &[]);
    survives_the_loss_of(
        node,
        &["data/t-0", "data/t-0/00000000000000000000.log", "data/meta.properties", "data"],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_and_the_command_restore_what_a_metadata_directory_has_just_lost() {
    let [mut node] = cluster([BOTH], &[]);
    node.set(&[("KAFKA_METADATA_LOG_DIR", node.disk.path().join("meta").to_str().unwrap())]);
    survives_the_loss_of(node, &["meta/__cluster_metadata-0", "meta/meta.properties", "meta"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_directory_is_restored_although_a_backup_has_links_to_its_files() {
    let [controller] = started(["controller"], &[]).await;
    shell(&controller, &format!("cp -al {0} {0}.backup", controller.data().display())).await;
    fs::remove_dir_all(move_away(&controller).await).unwrap();
    let lockout = "__cluster_metadata-0/run-plimsoll-migrate-export-before-starting-kafka.log";
    until("Kafka is locked out again", async || controller.data().join(lockout).exists()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_target_of_a_linked_log_directory_is_restored() {
    let [mut node] = cluster([BOTH], &[]);
    let link = node.home.path().join("link");
    fs::create_dir(node.data()).unwrap();
    symlink(node.data(), &link).unwrap();
    node.set(&[("KAFKA_LOG_DIRS", link.join("logs").to_str().unwrap())]);
    survives_the_loss_of(node, &["data"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn quorum_files_are_restored_and_preallocated_without_any_free_space() {
    let [mut controller, mut broker] = started(["controller", "broker"], &[]).await;
    create_topic(&broker, "t", 1).await;
    broker.stop(Signal::TERM).await;
    controller.fill();
    let files =
        ["vote.0", "log.0", "log.1"].map(|name| controller.data().join("__cluster_metadata-0").join(name));
    files.iter().for_each(|file| fs::remove_file(file).unwrap());
    let has_space = |file: &PathBuf| file.metadata().is_ok_and(|it| it.blocks() * 512 >= it.len());
    until("the files have their space", async || files.iter().all(has_space)).await;

    controller.stop(Signal::KILL).await;
    controller.disk.set_quota(ROOMY).unwrap();
    assert_eq!(topics_after_start(&mut [controller, broker]).await, ["t"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_target_of_a_linked_quorum_directory_is_restored() {
    let [mut node] = started([BOTH], &[]).await;
    node.stop(Signal::TERM).await;
    let (link, target) = (node.data().join("__cluster_metadata-0"), node.disk.path().join("quorum"));
    fs::rename(&link, target).unwrap();
    symlink("../quorum", link).unwrap();
    survives_the_loss_of(node, &["quorum"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_waits_for_the_check_of_a_slow_disk() {
    let [mut node] = started([BOTH], &[]).await;
    shell(&node, r#""$0" topic create t --partitions 8 && echo kept | "$0" topic produce t --partition 7"#)
        .await;
    let log = |index| node.data().join(format!("t-{index}"));
    until("all logs exist", async || (0..8).all(|index| log(index).join("partition.metadata").exists()))
        .await;
    node.disk
        .faults()
        .add(Rule::new("slow", Effect::DelayMs(800)).on([Operation::Opendir]).at("**/t-*"))
        .unwrap();
    until("a check has begun", async || node.disk.faults().wait_for_hits("slow", 1, Duration::ZERO)).await;
    let segment = log(7).join("00000000000000000000.log");
    fs::remove_file(&segment).unwrap();
    node.signal(Signal::TERM);
    node.until_logged(&["files with records were deleted"]).await;
    node.disk.faults().clear();
    until("the process exits", async || node.has_exited()).await;
    assert!(segment.exists());
}

struct Mounted(PathBuf);

impl Drop for Mounted {
    fn drop(&mut self) {
        unmount(&self.0, UnmountFlags::DETACH).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn nothing_is_written_below_a_bind_mount_of_the_same_filesystem() {
    let mut nodes = cluster([BOTH], &[]);
    let [node] = &mut nodes;
    let [source, target] = ["source", "target"].map(|name| node.home.path().join(name));
    [&source, &target].into_iter().for_each(|path| fs::create_dir(path).unwrap());
    let mount = || mount_bind(&source, &target).map(|()| Mounted(target.clone())).unwrap();
    let mounted = mount();
    node.set(&[("KAFKA_LOG_DIRS", target.to_str().unwrap())]);
    node.start();
    node.until_ready().await;
    create_topic(node, "t", 1).await;
    shell(node, r#"echo kept | "$0" topic produce t"#).await;

    drop(mounted);
    node.until_logged(&["quorum files"]).await;
    node.stop(Signal::TERM).await;
    assert_eq!(names_in(&target), [""; 0]);
    let _mounted = mount();
    assert_eq!(topics_after_start(&mut nodes).await, ["t"]);
    assert_eq!(shell(&nodes[0], r#""$0" topic consume t"#).await, "kept\n");
}

#[test]
#[ignore = "needs root"]
fn a_move_after_a_remount_and_a_deletion_on_overlayfs_are_recognized() {
    let root = tempfile::tempdir().unwrap();
    mount("tmpfs", root.path(), "tmpfs", MountFlags::empty(), None).unwrap();
    let _with_all_below = Mounted(root.path().to_owned());
    let [lower, upper, work, target] =
        ["lower", "upper", "work", "target"].map(|name| root.path().join(name));
    for path in [&lower.join("moved"), &lower.join("deleted"), &upper, &work, &target] {
        fs::create_dir_all(path).unwrap();
    }
    mount_bind(&lower, &target).unwrap();
    let mut handle = DirectoryHandle::open(&target.join("moved")).unwrap();
    unmount(&target, UnmountFlags::DETACH).unwrap();
    assert_eq!(handle.displacement().unwrap(), Some(Displacement::Unmounted));
    mount_bind(&lower, &target).unwrap();
    assert_eq!(handle.displacement().unwrap(), None);
    fs::rename(target.join("moved"), target.join("aside")).unwrap();
    assert_eq!(handle.displacement().unwrap(), Some(Displacement::Moved));

    let layers =
        format!("lowerdir={},upperdir={},workdir={}", lower.display(), upper.display(), work.display());
    mount("overlay", &target, "overlay", MountFlags::empty(), &*CString::new(layers).unwrap()).unwrap();
    let mut handle = DirectoryHandle::open(&target.join("deleted")).unwrap();
    fs::remove_dir(target.join("deleted")).unwrap();
    assert_eq!(handle.displacement().unwrap(), Some(Displacement::Deleted));
}

fn names_in(directory: &Path) -> Vec<OsString> {
    directory.read_dir().unwrap().map(|entry| entry.unwrap().file_name()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_written_below_the_mount_point() {
    let [mut controller, mut broker] = cluster(["controller", "broker"], &[]);
    // A link that is turned to another filesystem has the effect of an unmount, and needs no privileges.
    let [link, next, empty] = ["link", "next", "empty"].map(|name| controller.home.path().join(name));
    symlink(controller.disk.path(), &link).unwrap();
    controller.set(&[("KAFKA_LOG_DIRS", link.to_str().unwrap())]);
    controller.start();
    controller.until_ready().await;

    fs::create_dir(&empty).unwrap();
    symlink(&empty, &next).unwrap();
    fs::rename(next, link).unwrap();
    controller.until_logged(&["on another filesystem"]).await;
    broker.start();
    broker.until_ready().await;
    controller.stop(Signal::TERM).await;
    assert_eq!(names_in(&empty), [""; 0]);
}
