//! Kafka's dynamic broker keys that have no effect here. Admin tools can still set and read them.

use super::key::{Key, Kind, Update};
use Kind::{Boolean, Int, List, Long, Ratio, Text};

/// Declares the keys in groups that share a reason for having no effect. A row has a key's name, type, default and
/// update mode, which defaults to cluster-wide.
macro_rules! inert {
    (@update) => { Update::ClusterWide };
    (@update $update:ident) => { Update::$update };
    ($($reason:literal { $($name:literal, $kind:expr, $default:literal $(, $update:ident)?;)+ })*) => {
        /// The keys that are accepted but have no effect.
        pub static INERT: &[Key] = &[$($(Key {
            name: $name,
            kind: $kind,
            default: Some($default),
            update: inert!(@update $($update)?),
            documentation: concat!("No effect. ", $reason),
        },)+)*];
    };
}

inert! {
    "Plimsoll sizes its own threads." {
        "background.threads", Int(1), "10";
        "log.cleaner.threads", Int(0), "1";
        "num.network.threads", Int(1), "3";
        "group.consumer.assignor.offload.enable", Boolean, "true";
        "group.share.assignor.offload.enable", Boolean, "true";
        "group.streams.assignor.offload.enable", Boolean, "true";
    }
    "Plimsoll sizes its own buffers." {
        "group.coordinator.cached.buffer.max.bytes", Int(524_288), "1048588";
        "share.coordinator.cached.buffer.max.bytes", Int(524_288), "1048588";
        "log.cleaner.io.buffer.load.factor", Text, "0.9";
        "log.cleaner.io.buffer.size", Int(0), "524288";
    }
    "Plimsoll renews its own tickets and tokens." {
        "sasl.kerberos.kinit.cmd", Text, "/usr/bin/kinit", PerBroker;
        "sasl.kerberos.min.time.before.relogin", Long(i64::MIN), "60000", PerBroker;
        "sasl.kerberos.ticket.renew.jitter", Ratio, "0.05", PerBroker;
        "sasl.kerberos.ticket.renew.window.factor", Ratio, "0.8", PerBroker;
        "sasl.login.refresh.buffer.seconds", Int(0), "300", PerBroker;
        "sasl.login.refresh.min.period.seconds", Int(0), "60", PerBroker;
        "sasl.login.refresh.window.jitter", Ratio, "0.05", PerBroker;
    }
    "Compaction is not throttled." {
        "log.cleaner.io.max.bytes.per.second", Text, "1.7976931348623157E308";
    }
    "Transactional writes are always verified." {
        "transaction.partition.verification.enable", Boolean, "true";
    }
    "Only the value in server.properties counts." {
        "config.providers", List, "";
    }
    "Plimsoll loads no Java plugins." {
        "metric.reporters", List, "org.apache.kafka.common.metrics.JmxReporter";
    }
    "A new follower always starts at its leader's local start offset." {
        "follower.fetch.last.tiered.offset.enable", Boolean, "false";
    }
    "Tiered storage has fixed limits for its threads and caches." {
        "remote.log.index.file.cache.total.size.bytes", Long(1), "1073741824";
        "remote.log.manager.expiration.thread.pool.size", Int(1), "10";
        "remote.log.manager.follower.thread.pool.size", Int(1), "2";
        "remote.log.reader.threads", Int(1), "10";
    }
}
