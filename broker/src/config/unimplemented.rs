//! The broker configs of Kafka 3.9 to 4.4 that Plimsoll does not implement.

/// Kafka config keys that are unimplemented for the same reason.
#[derive(Debug)]
#[non_exhaustive]
pub struct KeyGroup<T: 'static> {
    /// Why the keys have no effect, or what to do instead.
    pub reason: &'static str,
    /// The keys.
    pub keys: &'static [T],
}

/// Keys that tune parts of Kafka which Plimsoll does not have. They are accepted quietly.
#[rustfmt::skip]
pub static IRRELEVANT: &[KeyGroup<&str>] = &[
    KeyGroup { reason: "Plimsoll sizes its own threads, queues and buffers.", keys: &[
        "background.threads", "controller.quorum.append.linger.ms",
        "delete.records.purgatory.purge.interval.requests", "fetch.purgatory.purge.interval.requests",
        "group.consumer.assignor.offload.enable", "group.coordinator.append.linger.ms",
        "group.coordinator.background.threads", "group.coordinator.cached.buffer.max.bytes",
        "group.coordinator.threads", "group.share.assignor.offload.enable",
        "group.streams.assignor.offload.enable",
        "log.cleaner.io.buffer.load.factor", "log.cleaner.io.buffer.size", "log.cleaner.threads",
        "num.network.threads", "num.replica.alter.log.dirs.threads",
        "offsets.load.buffer.size", "producer.purgatory.purge.interval.requests", "queued.max.requests",
        "replica.fetch.min.bytes", "replica.socket.receive.buffer.bytes",
        "share.coordinator.append.linger.ms", "share.coordinator.cached.buffer.max.bytes",
        "share.coordinator.load.buffer.size", "share.coordinator.threads",
        "share.fetch.purgatory.purge.interval.requests", "transaction.state.log.load.buffer.size",
    ] },
    KeyGroup { reason: "Plimsoll has its own timeouts and retries between nodes.", keys: &[
        "add.partitions.to.txn.retry.backoff.max.ms", "add.partitions.to.txn.retry.backoff.ms",
        "alter.log.dirs.replication.quota.window.num", "alter.log.dirs.replication.quota.window.size.seconds",
        "controller.socket.timeout.ms", "group.share.initialize.retry.interval.ms",
        "initial.broker.registration.timeout.ms", "log.dir.failure.timeout.ms", "replica.socket.timeout.ms",
        "replication.quota.window.num", "replication.quota.window.size.seconds", "request.timeout.ms",
        "server.max.startup.time.ms", "share.coordinator.write.timeout.ms",
        "socket.connection.setup.timeout.max.ms", "socket.connection.setup.timeout.ms",
    ] },
    KeyGroup { reason: "Plimsoll schedules its own background work.", keys: &[
        "group.consumer.regex.refresh.interval.ms", "log.flush.scheduler.interval.ms",
        "log.flush.start.offset.checkpoint.interval.ms", "log.initial.task.delay.ms",
        "producer.id.expiration.check.interval.ms", "replica.high.watermark.checkpoint.interval.ms",
        "share.coordinator.cold.partition.snapshot.interval.ms",
        "share.coordinator.snapshot.update.records.per.snapshot",
        "share.coordinator.state.topic.prune.interval.ms",
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "transaction.remove.expired.transaction.cleanup.interval.ms", "unclean.leader.election.interval.ms",
    ] },
    KeyGroup { reason: "The quorum has its own protocol and files.", keys: &[
        "controller.performance.always.log.threshold.ms", "controller.performance.sample.period.ms",
        "controller.quorum.election.backoff.max.ms", "controller.quorum.fetch.max.bytes",
        "controller.quorum.fetch.snapshot.max.bytes", "controller.quorum.fetch.timeout.ms",
        "controller.quorum.request.timeout.ms", "controller.quorum.retry.backoff.ms",
        "internal.metadata.delete.delay.millis", "internal.metadata.log.segment.bytes",
        "internal.metadata.max.batch.size.in.bytes", "internal.metadata.max.fetch.size.in.bytes",
        "metadata.log.max.record.bytes.between.snapshots", "metadata.log.max.snapshot.interval.ms",
        "metadata.log.segment.bytes", "metadata.log.segment.min.bytes", "metadata.log.segment.ms",
        "metadata.max.idle.interval.ms", "metadata.max.retention.bytes", "metadata.max.retention.ms",
    ] },
    KeyGroup { reason: "Metrics are served for Prometheus.", keys: &[
        "auto.include.jmx.reporter", "kafka.metrics.polling.interval.secs", "metrics.num.samples",
        "metrics.recording.level", "metrics.sample.window.ms",
    ] },
    KeyGroup { reason: "These select Java's implementations; a store's content tells its format.", keys: &[
        "ssl.keymanager.algorithm", "ssl.keystore.type", "ssl.protocol", "ssl.secure.random.implementation",
        "ssl.truststore.type",
    ] },
    KeyGroup { reason: "Plimsoll renews its own tickets and tokens.", keys: &[
        "sasl.kerberos.kinit.cmd", "sasl.kerberos.min.time.before.relogin",
        "sasl.kerberos.ticket.renew.jitter", "sasl.kerberos.ticket.renew.window.factor",
        "sasl.login.connect.timeout.ms", "sasl.login.refresh.buffer.seconds",
        "sasl.login.refresh.min.period.seconds", "sasl.login.refresh.window.jitter",
        "sasl.login.retry.backoff.max.ms", "sasl.login.retry.backoff.ms",
    ] },
    KeyGroup { reason: "Tiered storage is built in, keeps its metadata in the store, and sizes its own threads, \
        caches and retries.", keys: &[
        "follower.fetch.last.tiered.offset.enable", "remote.log.index.file.cache.total.size.bytes",
        "remote.log.index.file.cache.ttl.ms", "remote.log.manager.copy.quota.window.num",
        "remote.log.manager.copy.quota.window.size.seconds", "remote.log.manager.expiration.thread.pool.size",
        "remote.log.manager.fetch.quota.window.num", "remote.log.manager.fetch.quota.window.size.seconds",
        "remote.log.manager.follower.thread.pool.size", "remote.log.manager.task.retry.backoff.max.ms",
        "remote.log.manager.task.retry.backoff.ms", "remote.log.manager.task.retry.jitter",
        "remote.log.manager.thread.pool.size", "remote.log.metadata.custom.metadata.max.bytes",
        "remote.log.metadata.manager.class.name", "remote.log.metadata.manager.class.path",
        "remote.log.metadata.manager.impl.prefix", "remote.log.metadata.manager.listener.name",
        "remote.log.reader.threads", "remote.log.storage.manager.class.name",
        "remote.log.storage.manager.class.path", "remote.log.storage.manager.impl.prefix",
    ] },
    KeyGroup { reason: "These apply only with ZooKeeper.", keys: &[
        "alter.config.policy.kraft.compatibility.enable", "broker.id.generation.enable",
        "control.plane.listener.name", "controlled.shutdown.max.retries",
        "controlled.shutdown.retry.backoff.ms", "inter.broker.protocol.version",
        "leader.imbalance.per.broker.percentage", "password.encoder.cipher.algorithm",
        "password.encoder.iterations", "password.encoder.key.length", "password.encoder.keyfactory.algorithm",
        "password.encoder.old.secret", "password.encoder.secret", "reserved.broker.max.id",
        "zookeeper.clientCnxnSocket", "zookeeper.connect", "zookeeper.connection.timeout.ms",
        "zookeeper.max.in.flight.requests", "zookeeper.metadata.migration.min.batch.size",
        "zookeeper.session.timeout.ms", "zookeeper.set.acl", "zookeeper.ssl.cipher.suites",
        "zookeeper.ssl.client.enable", "zookeeper.ssl.crl.enable", "zookeeper.ssl.enabled.protocols",
        "zookeeper.ssl.endpoint.identification.algorithm", "zookeeper.ssl.keystore.location",
        "zookeeper.ssl.keystore.password", "zookeeper.ssl.keystore.type", "zookeeper.ssl.ocsp.enable",
        "zookeeper.ssl.protocol", "zookeeper.ssl.truststore.location", "zookeeper.ssl.truststore.password",
        "zookeeper.ssl.truststore.type",
    ] },
    KeyGroup { reason: "Kafka 4.4 ignores these too.", keys: &[
        "eligible.leader.replicas.enable", "group.coordinator.new.enable", "group.share.enable",
        "group.share.max.groups", "log.message.downconversion.enable", "log.message.format.version",
        "offsets.commit.required.acks", "share.fetch.max.fetch.records",
    ] },
];

/// Keys that cause a warning, unless they are empty or have the value given here, which is Kafka's default.
#[rustfmt::skip]
pub static UNSUPPORTED: &[KeyGroup<(&str, &str)>] = &[
    KeyGroup { reason: "Plimsoll loads no Java plugins.", keys: &[
        ("group.share.assignors", "simple"),
        ("group.share.dlq.manager.class.name", "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager"),
        ("group.share.persister.class.name", "org.apache.kafka.server.share.persister.DefaultStatePersister"),
        ("group.streams.assignors", "sticky"),
        ("kafka.metrics.reporters", ""),
        ("metric.reporters", "org.apache.kafka.common.metrics.JmxReporter"),
    ] },
    KeyGroup { reason: "Compaction is not throttled.", keys: &[
        ("log.cleaner.io.max.bytes.per.second", "1.7976931348623157E308"),
    ] },
    KeyGroup { reason: "Transactional writes are always verified.", keys: &[
        ("transaction.partition.verification.enable", "true"),
    ] },
    KeyGroup { reason: "Two-phase commit is not implemented.", keys: &[
        ("transaction.two.phase.commit.enable", "false"),
    ] },
    KeyGroup { reason: "The lz4 codec has one level.", keys: &[
        ("compression.lz4.level", "9"),
    ] },
    KeyGroup { reason: "The coordinators' records are not compressed.", keys: &[
        ("offsets.topic.compression.codec", "0"),
        ("share.coordinator.state.topic.compression.codec", "0"),
    ] },
    KeyGroup { reason: "Add a controller with plimsoll broker add-voter.", keys: &[
        ("controller.quorum.auto.join.enable", "false"),
    ] },
    KeyGroup { reason: "Only controller listeners serve before the ACLs are loaded.", keys: &[
        ("early.start.listeners", ""),
    ] },
    KeyGroup { reason: "Feature levels decide which group protocols are served.", keys: &[
        ("group.coordinator.rebalance.protocols", "classic,consumer,streams"),
    ] },
    KeyGroup { reason: "Streams groups use the default, unless their own configs set another value.", keys: &[
        ("group.streams.acceptable.recovery.lag", "10000"),
        ("group.streams.max.warmup.replicas", "20"),
        ("group.streams.min.task.offset.interval.ms", "15000"),
        ("group.streams.num.warmup.replicas", "2"),
        ("group.streams.task.offset.interval.ms", "60000"),
    ] },
    KeyGroup { reason: "A node gets its token with client credentials or from a file, not with an assertion.", keys: &[
        ("sasl.oauthbearer.assertion.algorithm", "RS256"),
        ("sasl.oauthbearer.assertion.claim.aud", ""),
        ("sasl.oauthbearer.assertion.claim.exp.seconds", "300"),
        ("sasl.oauthbearer.assertion.claim.iss", ""),
        ("sasl.oauthbearer.assertion.claim.jti.include", "false"),
        ("sasl.oauthbearer.assertion.claim.nbf.seconds", "60"),
        ("sasl.oauthbearer.assertion.claim.sub", ""),
        ("sasl.oauthbearer.assertion.file", ""),
        ("sasl.oauthbearer.assertion.private.key.file", ""),
        ("sasl.oauthbearer.assertion.private.key.passphrase", ""),
        ("sasl.oauthbearer.assertion.template.file", ""),
    ] },
    KeyGroup { reason: "Only stable APIs and feature levels are served.", keys: &[
        ("unstable.api.versions.enable", "false"),
        ("unstable.feature.versions.enable", "false"),
    ] },
];

/// Keys that stop start-up, unless they are empty or have the value given here.
#[rustfmt::skip]
pub static REFUSED: &[KeyGroup<(&str, &str)>] = &[
    KeyGroup { reason: "Finish the migration from ZooKeeper with Kafka first.", keys: &[
        ("zookeeper.metadata.migration.enable", "false"),
    ] },
    KeyGroup { reason: "Plimsoll does not implement config change policies.", keys: &[
        ("alter.config.policy.class.name", ""),
    ] },
    KeyGroup { reason: "Plimsoll does not implement custom quota callbacks.", keys: &[
        ("client.quota.callback.class", ""),
    ] },
    KeyGroup { reason: "Plimsoll does not implement topic creation policies.", keys: &[
        ("create.topic.policy.class.name", ""),
    ] },
    KeyGroup { reason: "Plimsoll does not implement custom principal builders.", keys: &[
        ("principal.builder.class", "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"),
    ] },
    KeyGroup { reason: "Plimsoll does not implement Java security providers.", keys: &[
        ("security.providers", ""),
        ("ssl.provider", "SunJSSE"),
    ] },
    KeyGroup { reason: "Plimsoll does not implement custom SSL engines.", keys: &[
        ("ssl.engine.factory.class", "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"),
    ] },
];
