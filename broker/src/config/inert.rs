//! Kafka's dynamic broker keys that have no effect here. Admin tools can still set and read them.

use super::key::{Key, Kind, Update};
use Kind::{Boolean, Int, List, Long, Text};

/// Each group has the reason, and rows of name, kind and default.
macro_rules! inert {
    ($($reason:literal { $($name:literal, $kind:expr, $default:literal;)+ })*) => {
        /// The keys that are accepted but have no effect.
        pub static INERT: &[Key] = &[$($(Key {
            name: $name,
            kind: $kind,
            default: Some($default),
            update: Update::ClusterWide,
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
        "log.cleaner.dedupe.buffer.size", Long(i64::MIN), "134217728";
        "log.cleaner.io.buffer.load.factor", Text, "0.9";
        "log.cleaner.io.buffer.size", Int(0), "524288";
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
    "Tiered storage is not implemented." {
        "follower.fetch.last.tiered.offset.enable", Boolean, "false";
        "log.local.retention.bytes", Long(-2), "-2";
        "log.local.retention.ms", Long(-2), "-2";
        "log.remote.copy.lag.bytes", Long(-1), "-1";
        "log.remote.copy.lag.ms", Long(-1), "0";
        "remote.fetch.max.wait.ms", Int(1), "500";
        "remote.list.offsets.request.timeout.ms", Long(1), "30000";
        "remote.log.index.file.cache.total.size.bytes", Long(1), "1073741824";
        "remote.log.manager.copier.thread.pool.size", Int(1), "10";
        "remote.log.manager.copy.max.bytes.per.second", Long(1), "9223372036854775807";
        "remote.log.manager.expiration.thread.pool.size", Int(1), "10";
        "remote.log.manager.fetch.max.bytes.per.second", Long(1), "9223372036854775807";
        "remote.log.manager.follower.thread.pool.size", Int(1), "2";
        "remote.log.reader.threads", Int(1), "10";
    }
}
