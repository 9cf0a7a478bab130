//! Data directories that released versions or Apache Kafka wrote still open, with everything in them. See
//! `fixtures/README.md`.

mod access;
mod groups;
mod imports;
mod kafka;
mod records;
mod server;
mod tiering;
mod topics;
mod transactions;

use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;
use server::Server;

const CURRENT: &str = env!("CARGO_BIN_EXE_plimsoll");
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures");
/// The names of a fixture's data directories, each with the signal that stopped the server that wrote it.
const ENDINGS: [(&str, Signal); 2] = [("stopped", Signal::TERM), ("killed", Signal::KILL)];

fn unpack(fixture: &Path, root: &Path) {
    let mut tar = Command::new("tar");
    tar.args(["--warning=no-timestamp", "--no-same-owner", "-xzf"]).arg(fixture).current_dir(root);
    assert!(tar.status().unwrap().success());
}

async fn write(binary: &Path, directory: &Path, ending: Signal) {
    std::fs::create_dir(server::store(directory)).unwrap();
    server::format(binary, directory);
    let server = Server::start(binary, directory).await;
    topics::write(&server).await;
    groups::write(&server.client).await;
    transactions::write(&server.client).await;
    tiering::write(&server.client, directory).await;
    access::write(&server.client).await;
    server.stop(ending).await;
}

async fn verify(directory: &Path) {
    let identity = || std::fs::read(directory.join("meta.properties")).unwrap();
    let before = identity();
    // Start twice, to check that any files converted by the first start can be read back.
    Server::start(CURRENT.as_ref(), directory).await.stop(Signal::TERM).await;
    let server = Server::start(CURRENT.as_ref(), directory).await;
    topics::verify(&server).await;
    groups::verify(&server.client).await;
    transactions::verify(&server.client).await;
    if server::store(directory).exists() {
        tiering::verify(&server.client).await;
        access::verify(&server).await;
    }
    server.stop(Signal::TERM).await;
    assert_eq!(identity(), before);
    assert_eq!(directory.join(".plimsoll_ballast").metadata().unwrap().len(), 4096);
    for entry in directory.read_dir().unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        assert!(!name.ends_with("-stray"), "{name} was not recognized");
    }
}

#[tokio::test]
async fn data_written_by_released_versions_is_served() {
    let files = Path::new(FIXTURES).read_dir().unwrap().map(|entry| entry.unwrap().path());
    let is_fixture = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().starts_with("data-");
    let fixtures: Vec<_> = files.filter(is_fixture).collect();
    assert!(!fixtures.is_empty());
    for fixture in fixtures {
        let root = tempfile::tempdir().unwrap();
        unpack(&fixture, root.path());
        for (name, _) in ENDINGS {
            println!("verifying {name} of {}", fixture.display());
            let directory = root.path().join(name);
            assert_eq!(server::store(&directory).exists(), !fixture.ends_with("data-5eecb23.tar.gz"));
            verify(&directory).await;
        }
    }
}

/// Writes the fixture data and checks that the current binary serves it. `ci/lib/write-fixture` creates fixtures by
/// running this test with another binary as the writer and keeping the directories.
#[tokio::test]
async fn newly_written_data_is_served() {
    let writer = std::env::var_os("FIXTURE_WRITER").unwrap_or_else(|| CURRENT.into());
    let root = tempfile::tempdir().unwrap();
    for (name, ending) in ENDINGS {
        let directory = root.path().join(name);
        write(writer.as_ref(), &directory, ending).await;
        if let Some(output) = std::env::var_os("FIXTURE_OUTPUT") {
            assert!(
                Command::new("cp")
                    .arg("-a")
                    .args([&directory, &server::store(&directory)])
                    .arg(output)
                    .status()
                    .unwrap()
                    .success()
            );
        }
        verify(&directory).await;
    }
}

#[test]
fn a_formatted_directory_survives_a_power_loss() {
    let disk = quotafs::QuotaDir::builder().power_loss().build().unwrap();
    let directory = disk.path().join("parent/data");
    std::fs::create_dir(disk.path().join("parent")).unwrap();
    server::format(CURRENT.as_ref(), &directory);
    disk.crash(quotafs::durability::Survives::Nothing).unwrap();
    assert!(storage::MetaProperties::read(&directory).unwrap().is_some());
}
