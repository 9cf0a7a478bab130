//! Full disks on real filesystems. These tests mount, so they need root.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::*;
use storage::{LogConfig, LogManager, OpenDirectoryError, Origin, StartError, State, StorageConfig};
use wire::ids::LeaderEpoch;

const SIZES_BYTES: [usize; 3] = [1000, 100_000, 1_000_000];

/// A mounted filesystem; unmounted on drop.
struct Mount {
    folder: tempfile::TempDir,
}

impl Mount {
    fn tmpfs(options: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        run(
            "mount",
            [
                "-t".as_ref(),
                "tmpfs".as_ref(),
                "-o".as_ref(),
                options.as_ref(),
                "tmpfs".as_ref(),
                folder.path(),
            ],
        );
        Self { folder }
    }

    /// Creates a filesystem in an image file and mounts it through a loop device.
    fn on_loop_device(mkfs: &str, size_mib: u64) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let image = folder.path().join("image");
        std::fs::File::create(&image).unwrap().set_len(size_mib * MIB).unwrap();
        run(mkfs, ["-q".as_ref(), image.as_path()]);
        let this = Self { folder };
        std::fs::create_dir(this.path()).unwrap();
        run("mount", ["-o".as_ref(), "loop".as_ref(), image.as_path(), &this.path()]);
        this
    }

    fn path(&self) -> PathBuf {
        let mounted = self.folder.path().join("mount");
        if self.folder.path().join("image").exists() { mounted } else { self.folder.path().to_owned() }
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        run("umount", ["-l".as_ref(), self.path().as_path()]);
    }
}

fn run<'a>(command: &str, arguments: impl IntoIterator<Item = &'a Path>) {
    let output = Command::new(command).args(arguments).output().unwrap();
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Fills the filesystem with batches of each size, and frees space each time.
async fn fills_and_returns(path: &Path, sizes_bytes: &[usize]) {
    let manager = start(&[path]).await;
    let kept = create(&manager, "kept", LogConfig::default()).await;
    let mut known = Vec::new();
    for (round, size_bytes) in sizes_bytes.iter().copied().enumerate() {
        let victim =
            create(&manager, "victim", LogConfig { segment_bytes: 16 * MIB, ..LogConfig::default() }).await;
        append(&kept, round as u64, 1000).await.unwrap();
        known.push(round as u64);
        // Fill the disk with large batches, then append batches of `size_bytes` until one fails. The log directory
        // must then be saturated (full), even if the disk still has room for a smaller batch.
        let mut count = fill(&victim, 0).await;
        while append(&victim, count, size_bytes).await.is_ok() {
            count += 1;
        }
        let status = manager.directories().remove(0);
        assert_eq!(status.state, State::Saturated, "{:?}", status.reason);
        assert_eq!(numbers(&victim).await, (0..count).collect::<Vec<_>>());
        manager.delete(victim.topic_partition()).await.unwrap();
        wait_for(&manager, 0, State::Online).await;
    }
    assert_eq!(numbers(&kept).await, known);
    manager.stop(None).await;
    let manager = start(&[path]).await;
    assert_eq!(numbers(&manager.get(kept.topic_partition()).unwrap()).await, known);
    manager.stop(None).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn tmpfs_fills_and_returns() {
    let mount = Mount::tmpfs("size=48m");
    fills_and_returns(&mount.path(), &[100_000]).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn used_up_inodes_are_a_full_disk() {
    // Try consecutive inode limits, so that log creation fails at each of the files that it creates.
    for inodes in 104..109 {
        let mount = Mount::tmpfs(&format!("size=48m,nr_inodes={inodes}"));
        let manager = start(&[&mount.path()]).await;
        let mut count = 0;
        let config = LogConfig::default();
        let placement = storage::Placement::Any;
        while manager.create(&partition(&format!("topic-{count}")), placement, config.clone()).await.is_ok() {
            count += 1;
        }
        let status = manager.directories().remove(0);
        assert_eq!(status.state, State::Saturated, "{inodes} inodes: {:?}", status.reason);
        manager.stop(None).await;
    }
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn soak_ext4_fills_and_returns() {
    let mount = Mount::on_loop_device("mkfs.ext4", 128);
    fills_and_returns(&mount.path(), &SIZES_BYTES).await;
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn soak_xfs_fills_and_returns() {
    let mount = Mount::on_loop_device("mkfs.xfs", 320);
    fills_and_returns(&mount.path(), &SIZES_BYTES).await;
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn soak_btrfs_fills_and_returns() {
    let mount = Mount::on_loop_device("mkfs.btrfs", 320);
    fills_and_returns(&mount.path(), &SIZES_BYTES).await;
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn soak_root_has_its_reserve_within_the_reserved_blocks_of_ext4() {
    let mount = Mount::on_loop_device("mkfs.ext4", 256);
    let manager = start(&[&mount.path()]).await;
    let offsets = create(&manager, "__consumer_offsets", LogConfig::default()).await;
    fill(&create(&manager, "victim", LogConfig::default()).await, 0).await;

    let status = manager.directories().remove(0);
    assert_eq!((status.state, status.usable_bytes), (State::Saturated, 0));
    offsets.append_leader(batch(0, 1000), LeaderEpoch(0), Origin::Coordinator).await.unwrap();
    manager.stop(None).await;
}

/// Some kernels keep more blocks from root on a large volume than on a small one.
#[tokio::test]
#[ignore = "long, and needs root"]
async fn soak_root_counts_only_the_space_that_it_gets_on_a_large_ext4() {
    let mount = Mount::on_loop_device("mkfs.ext4", 100 << 10);
    // Allocated blocks that are never written take no space in the image.
    let filler = std::fs::File::create(mount.path().join("filler")).unwrap();
    rustix::fs::fallocate(&filler, rustix::fs::FallocateFlags::empty(), 0, (100 << 10) * MIB).unwrap_err();
    filler.set_len(filler.metadata().unwrap().len() - 64 * MIB).unwrap();
    filler.sync_all().unwrap();

    let too_large = StorageConfig { ballast_bytes: 128 * MIB, ..config(&[&mount.path()]) };
    let locks = storage::DirectoryLocks::acquire(&too_large.log_dirs).unwrap();
    let refusal = LogManager::start(locks, too_large).await.unwrap_err();
    let StartError::Directory(OpenDirectoryError::Ballast { free_bytes, .. }) = refusal else {
        panic!("{refusal}")
    };
    assert!((56 * MIB..72 * MIB).contains(&free_bytes), "{free_bytes}");
    fills_and_returns(&mount.path(), &[100_000]).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn on_btrfs_a_ballast_that_a_snapshot_shares_is_written_anew() {
    let mount = Mount::on_loop_device("mkfs.btrfs", 128);
    let [volume, backup] = ["volume", "backup"].map(|name| mount.path().join(name));
    run("btrfs", ["subvolume".as_ref(), "create".as_ref(), volume.as_path()]);
    let manager = start(&[&volume]).await;
    let offsets = create(&manager, "__consumer_offsets", LogConfig::default()).await;
    run("btrfs", ["subvolume".as_ref(), "snapshot".as_ref(), volume.as_path(), &backup]);
    let ballast = |directory: &Path| std::fs::read(directory.join(".plimsoll_ballast")).unwrap_or_default();
    wait_until("the ballast is new", || {
        let new = ballast(&volume);
        new.len() as u64 == 4 * MIB && new != ballast(&backup)
    })
    .await;

    fill(&create(&manager, "victim", LogConfig::default()).await, 0).await;
    assert!(commit(&offsets, 100_000).await);
    manager.stop(None).await;
}
