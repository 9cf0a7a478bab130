//! Tests that invalid tiered storage settings are rejected.

use std::process::Command;

use super::tiered::*;
use crate::disk_pressure::support::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_with_contradicting_settings_is_refused_with_the_keys() {
    let store = Store::new();
    let cluster = store.start(1).await;
    write(&cluster, "t", &[1], 0).await;
    alter(&cluster, "t", &[("remote.storage.enable", "false"), ("local.retention.ms", "-1")]).await.unwrap();
    alter(&cluster, "t", &[OFFLOAD[0], ("local.retention.ms", "1000")]).await.unwrap();
    for (key, value, other) in [
        ("cleanup.policy", "compact,delete", "remote.storage.enable"),
        ("local.retention.ms", "-1", "exceed retention.ms"),
        ("retention.ms", "999", "local.retention.ms"),
        ("remote.log.copy.disable", "true", "local.retention.ms"),
        ("remote.copy.lag.ms", "1001", "local retention"),
        ("remote.storage.enable", "FALSE", "remote.log.delete.on.disable"),
    ] {
        let refusal = alter(&cluster, "t", &[(key, value)]).await.unwrap_err();
        assert!(refusal.contains(key) && refusal.contains(other), "{refusal}");
    }
    cluster.stop().await;
}

#[test]
fn a_bad_store_stops_start_up_with_the_key_and_without_a_secret() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("server.properties");
    let node = "process.roles=broker\nnode.id=1\nlisteners=PLAINTEXT://127.0.0.1:0\ncontroller.listener.names=C\n\
                controller.quorum.voters=2@127.0.0.1:9\nremote.log.storage.system.enable=true";
    let s3 = "rsm.config.endpoint=http://127.0.0.1:9\nrsm.config.access.key.id=a\nrsm.config.secret.access.key=hunter2";
    for (more, expected) in [
        (
            "remote.log.storage.manager.class.name=com.example.Plugin".to_owned(),
            "it needs remote.log.storage.url",
        ),
        ("remote.log.storage.url=cold".to_owned(), "s3://BUCKET/PREFIX"),
        (format!("remote.log.storage.url=s3://a:hunter2@cold\n{s3}"), "Credentials are options"),
        (format!("remote.log.storage.url=s3://cold\n{s3}\nrsm.config.secret=hunter2"), "rsm.config.secret"),
        (format!("remote.log.storage.url=s3://cold\n{}", s3.replace("http://", "")), "rsm.config.endpoint"),
        (
            format!("remote.log.storage.url=s3://cold\n{}", s3.replace("http://", "a:hunter2@")),
            "https://HOST",
        ),
    ] {
        std::fs::write(&path, format!("{node}\nlog.dirs={}\n{more}\n", directory.path().display())).unwrap();
        let output = Command::new(PLIMSOLL).arg("server").arg(&path).output().unwrap();
        let message = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            !output.status.success() && message.contains(expected) && !message.contains("hunter2"),
            "{message}"
        );
    }
}
