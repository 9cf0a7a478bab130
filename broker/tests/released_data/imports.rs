//! Controllers that imported different Kafka metadata logs must not run with diverged metadata.

use std::path::{Path, PathBuf};
use std::process::Command;

use broker::config;
use broker::node::Node;
use metadata::quorum::migration::SavedLog;
use wire::batch::BatchBuilder;
use wire::ids::{BrokerId, DirectoryId, LeaderEpoch, Offset, TopicId, random_uuid};
use wire::records::metadata::{FeatureLevelRecord, MetadataRecord, TopicRecord};

use super::CURRENT;
use super::server::until;

fn plimsoll(properties: &Path, arguments: &[&str]) {
    assert!(Command::new(CURRENT).args(arguments).arg("-c").arg(properties).status().unwrap().success());
}

/// Writes the files of a Kafka controller in a static quorum, with `topics` in its metadata log.
fn kafka_controller(root: &Path, net: &str, id: usize, topics: &[&str], feature_level: i16) -> PathBuf {
    let (properties, data) = (root.join(format!("{id}.properties")), root.join(id.to_string()));
    let text = format!(
        "process.roles=controller\nnode.id={id}\ncontroller.listener.names=CONTROLLER\nlog.dirs={}\n\
         controller.quorum.voters=1@{net}.1:9093,2@{net}.2:9093,3@{net}.3:9093\nlisteners=CONTROLLER://{net}.{id}:9093\n",
        data.display()
    );
    std::fs::write(&properties, text).unwrap();
    plimsoll(&properties, &["format", "-t", "test"]);
    let version = MetadataRecord::from(FeatureLevelRecord { name: "metadata.version".into(), feature_level });
    let topics =
        topics.iter().map(|name| TopicRecord { name: (*name).into(), topic_id: TopicId::random() }.into());
    let mut batch = BatchBuilder::new(Offset(0)).leader_epoch(LeaderEpoch(1));
    [version].into_iter().chain(topics).for_each(|record| batch.append(0, None, Some(&record.encode())));
    std::fs::create_dir_all(data.join("__cluster_metadata-0")).unwrap();
    std::fs::write(data.join("__cluster_metadata-0/00000000000000000000.log"), batch.build()).unwrap();
    properties
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_with_another_import_adopts_the_majoritys() {
    let root = tempfile::tempdir().unwrap();
    let [a, b, ..] = *random_uuid().as_bytes();
    let net = format!("127.{}.{b}", a.max(1));
    let logs: [&[&str]; 3] = [&["a"], &[], &["a", "uncommitted"]];
    let files = [1, 2, 3].map(|id| kafka_controller(root.path(), &net, id, logs[id - 1], 21));
    let refused = Node::start(config::load(&files[0], &[]).unwrap()).await.unwrap_err();
    assert!(refused.to_string().contains("plimsoll migrate import"), "{refused}");
    let save = |file: &PathBuf| {
        let saved = file.with_extension("saved").to_str().unwrap().to_owned();
        plimsoll(file, &["migrate", "save", &saved]);
        saved
    };
    let saved = files.each_ref().map(save);
    for file in &files[..2] {
        plimsoll(file, &["migrate", "import", "--without", "3", "--from", &saved[0], &saved[1]]);
    }
    plimsoll(&files[2], &["migrate", "import", "--from", &saved[0], &saved[1], &saved[2]]);

    let mut nodes = Vec::new();
    for file in files.iter().rev() {
        nodes.push(Node::start(config::load(file, &[]).unwrap()).await.unwrap());
    }
    let third = root.path().join("3/__cluster_metadata-0");
    until("the third has fetched the majority's metadata", async || {
        let log = SavedLog::read(&third, ("test", BrokerId(3), DirectoryId::UNASSIGNED), &[].into()).ok()?;
        (log.image().topics().count() == 1).then_some(())
    })
    .await;
    for node in nodes {
        node.stop().await;
    }
    for file in &files {
        let image = SavedLog::load(save(file).as_ref()).unwrap().image();
        assert_eq!(image.topics().map(|topic| topic.name.as_str()).collect::<Vec<_>>(), ["a"]);
    }
}

#[test]
fn an_import_raises_an_older_metadata_version() {
    let root = tempfile::tempdir().unwrap();
    let files = [1, 2, 3].map(|id| kafka_controller(root.path(), "127.0.0", id, &["a"], 19));
    let saved = files.each_ref().map(|file| file.with_extension("saved").to_str().unwrap().to_owned());
    for (file, saved) in files.iter().zip(&saved) {
        plimsoll(file, &["migrate", "save", saved]);
    }
    plimsoll(&files[0], &["migrate", "import", "--from", &saved[0], &saved[1], &saved[2]]);

    plimsoll(&files[0], &["migrate", "save", &saved[0]]);
    let image = SavedLog::load(saved[0].as_ref()).unwrap().image();
    assert_eq!((image.feature("metadata.version"), image.topics().count()), (21, 1));
}
