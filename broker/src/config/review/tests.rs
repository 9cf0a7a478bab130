use super::*;

const NODE: &str = "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER
    listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.quorum.voters=1@localhost:9093\n";

fn findings(content: &str) -> Vec<Finding> {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("server.properties");
    std::fs::write(home.path().join("secret"), "hunter2").unwrap();
    let content = format!("log.dirs=$HOME/data\n{content}").replace("$HOME", home.path().to_str().unwrap());
    std::fs::write(&file, content).unwrap();
    let findings = review(&file).unwrap();
    assert_eq!(home.path().read_dir().unwrap().count(), 2, "nothing is created");
    findings
}

/// Validates a config file's `content`, and returns the keys with problems. Fatal ones get a `!` suffix.
fn keys(content: &str) -> Vec<String> {
    findings(content).into_iter().map(|it| it.key + if it.blocks { "!" } else { "" }).collect()
}

#[test]
fn what_kafka_accepts_has_no_finding() {
    for more in [
        "",
        "advertised.listeners=plaintext://host:9092",
        "listeners=plaintext://:9092,controller://:9093\nlistener.security.protocol.map=plaintext:plaintext,CONTROLLER: PLAINTEXT",
        "auto.create.topics.enable=FALSE\ndelete.topic.enable=True  ",
        "connections.max.idle.ms=-1\nlog.cleanup.policy=\nlog.retention.hours=-5\nqueued.max.request.bytes=0",
        "max.connections.per.ip=0\nmax.connections.per.ip.overrides=127.0.0.1:100",
        "broker.id=1",
        "broker.id=-1",
        "controller.quorum.voters=1@CONTROLLER://localhost:9093",
        "controller.quorum.voters=\ncontroller.quorum.bootstrap.servers=CONTROLLER://localhost:9093",
        "background.threads=8\nlistener.name.plaintext.num.network.threads=3\nzookeeper.connect=old:2181",
        "remote.log.storage.system.enable=False\nrsm.config.bucket=b\nmetric.reporters=",
        "group.consumer.assignors=org.apache.kafka.coordinator.group.assignor.RangeAssignor",
        "group.consumer.migration.policy=UPGRADE\nbroker.rack=r\\u00e4ck",
        "sasl.login.class=com.example.Unused",
    ] {
        assert_eq!(findings(&format!("{NODE}{more}")), [], "{more}");
    }
}

#[test]
fn each_mistake_names_its_key() {
    for (more, key) in [
        ("broker.id=2", "broker.id!"),
        ("advertised.listeners=PLAINTXT://host:9092", "advertised.listeners!"),
        ("security.inter.broker.protocol=SSL", "security.inter.broker.protocol!"),
        (
            "listeners=A://:1,CONTROLLER://:2\nlistener.security.protocol.map=A:PLAINTEXT",
            "inter.broker.listener.name!",
        ),
        ("controller.quorum.voters=2@localhost:9093", "node.id!"),
        (
            "controller.quorum.voters=\ncontroller.quorum.bootstrap.servers=host",
            "controller.quorum.bootstrap.servers!",
        ),
        ("process.roles=broker\nlisteners=PLAINTEXT://:9092", "node.id"),
        ("node.id=one", "node.id!"),
        ("max.connections.per.ip=0", "max.connections.per.ip!"),
        ("connections.max.idle.ms=0", "connections.max.idle.ms!"),
        ("log.dirs=", "log.dirs!"),
        ("log.dirs=C:\\users", "log.dirs!"),
        ("num.partitions=3 # three", "num.partitions!"),
        ("zookeeper.metadata.migration.enable=true", "zookeeper.metadata.migration.enable!"),
        ("broker.rack=${env:RACK}", "broker.rack"),
        ("broker.rack=Zürich", "broker.rack"),
        ("replica.selector.class=com.example.Selector", "replica.selector.class"),
        ("group.consumer.assignors=range,com.example.Assignor", "group.consumer.assignors"),
        ("listener.name.plaintext.max.connections=5", "listener.name.plaintext.max.connections"),
    ] {
        assert_eq!(keys(&format!("{NODE}{more}")), [key], "{more}");
    }
}

#[test]
fn all_findings_are_listed_and_those_that_block_come_first() {
    let more =
        "listeners=SASL_PLAINTEXT://:9092,CONTROLLER://:9093\nsecurity.inter.broker.protocol=SASL_PLAINTEXT
        listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
        authorizer.class.name=com.example.Authorizer\ncreate.topic.policy.class.name=com.example.Policy
        listener.name.sasl_plaintext.plain.sasl.jaas.config=com.example.Module required;
        remote.log.storage.system.enable=true\nnum.partitions=0\nlog.retention.ms=1d
        metric.reporters=com.example.Reporter\nlog.retension.hours=1";
    assert_eq!(
        keys(&format!("{NODE}{more}")),
        [
            "authorizer.class.name!",
            "create.topic.policy.class.name!",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config!",
            "log.retention.ms!",
            "num.partitions!",
            "remote.log.storage.system.enable!",
            "log.retension.hours",
            "metric.reporters",
        ]
    );
}

#[test]
fn zookeeper_mode_is_named_instead_of_the_keys_that_it_lacks() {
    let content = "broker.id=0\nzookeeper.connect=localhost:2181\nalter.config.policy.class.name=a.B";
    assert_eq!(keys(content), ["alter.config.policy.class.name!", "zookeeper.connect!"]);
    assert_eq!(keys(""), ["node.id!", "process.roles!"]);
}

#[test]
fn no_finding_shows_a_secret() {
    let more = "config.providers=d
        config.providers.d.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
        num.partitions=${d:$HOME:secret}\nssl.keystore.pasword=hunter2\nssl.key.password=hunter2\\u
        ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nMIIEhunter2==\nhunter2
        client.telemetry.otlp.endpoint=https://user:hunter2@host/";
    let found = findings(&format!("{NODE}{more}"));
    assert_eq!(found.len(), 6, "{found:#?}");
    assert!(!format!("{found:?}").contains("hunter2"), "{found:#?}");
}

#[test]
fn former_keys_stand_for_the_current_ones() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let more = "log.message.timestamp.difference.max.ms=5\nlog.message.timestamp.after.max.ms=7";
    std::fs::write(file.path(), format!("{NODE}{more}\ndelegation.token.master.key=k")).unwrap();
    let (properties, findings) = load_reviewed(file.path(), &[]).unwrap();
    let config = BrokerConfig::read(&properties).unwrap();
    assert_eq!(
        (config.log_message_timestamp_before_max_ms, config.log_message_timestamp_after_max_ms),
        (5, 7)
    );
    assert_eq!((&*properties["delegation.token.secret.key"], findings), ("k", vec![]));
}
