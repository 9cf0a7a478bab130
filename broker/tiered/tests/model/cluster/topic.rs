//! The topic's settings, their changes, and the passing of time.

use storage::LogConfig;
use storage::simulation::Environment as _;
use tiered::{Mode, Policy};
use wire::ids::{TopicId, TopicIdPartition, TopicPartition};

use super::Cluster;
use crate::model::failure::Checked;
use crate::model::machine::ready;
use crate::model::sequence::{Cleanup, Retention, Setup, Tiering};

const MINUTE_MS: i64 = 60_000;
/// `delete.retention.ms`. It exceeds the sum of all short waits in a sequence.
const DELETE_RETENTION_MS: i64 = 24 * 60 * MINUTE_MS;

pub(super) struct Topic {
    pub(super) id: TopicIdPartition,
    segment_bytes: u64,
    cleanup: Cleanup,
    retention: Retention,
    tiering: Tiering,
}

impl Topic {
    pub(super) fn new(setup: Setup) -> Self {
        Self {
            id: TopicIdPartition {
                topic_id: TopicId::random(),
                topic_partition: TopicPartition::new("t", 0),
            },
            segment_bytes: setup.segment_bytes,
            cleanup: Cleanup::Delete,
            retention: Retention::Forever,
            tiering: Tiering::default(),
        }
    }

    pub(super) fn config(&self) -> LogConfig {
        let (retention_ms, retention_bytes) = match self.retention {
            Retention::Forever => (None, None),
            Retention::Minutes(minutes) => (Some(minutes * MINUTE_MS), None),
            Retention::Bytes(bytes) => (None, Some(bytes)),
        };
        LogConfig {
            segment_bytes: self.segment_bytes,
            index_interval_bytes: 150,
            delete: self.cleanup != Cleanup::Compact,
            compact: self.cleanup != Cleanup::Delete,
            retention_ms,
            retention_bytes,
            file_delete_delay_ms: 0,
            delete_retention_ms: DELETE_RETENTION_MS,
            min_cleanable_dirty_ratio: 0.0,
            producer_id_expiration_ms: i64::MAX,
            ..LogConfig::default()
        }
    }

    pub(super) fn policy(&self) -> Policy {
        let Tiering { mode, local_bytes } = self.tiering;
        Policy { mode, local_retention_bytes: local_bytes, copy_lag_ms: Some(0), ..Policy::default() }
    }

    pub(super) fn was_tiered(&self) -> bool {
        self.tiering.mode != Mode::Off
    }
}

impl Cluster<'_> {
    /// Changes `cleanup.policy`, unless the topic has been tiered: as in Kafka, tiered topics cannot be compacted.
    pub(super) fn set_cleanup(&mut self, cleanup: Cleanup) -> Checked<bool> {
        if self.topic.was_tiered() || cleanup == self.topic.cleanup {
            return Ok(false);
        }
        self.topic.cleanup = cleanup;
        self.oracle.was_compacted |= cleanup != Cleanup::Delete;
        self.configure()
    }

    pub(super) fn set_retention(&mut self, retention: Retention) -> Checked<bool> {
        self.topic.retention = retention;
        self.configure()
    }

    pub(super) fn set_tiering(&mut self, tiering: Tiering) -> bool {
        // Do not change tiering while a sole replica has a second log on a removed disk: both logs would share the
        // same remote segments.
        let has_two_logs = self.setup.replicas == 1 && self.nodes[0].removed_disk.is_some();
        if self.topic.cleanup != Cleanup::Delete || has_two_logs {
            return false;
        }
        if tiering.mode != self.topic.tiering.mode {
            // Cancel paused maintenance rounds when the tiering mode changes, as the broker does.
            self.nodes.iter_mut().filter_map(|node| node.process.as_mut()).for_each(|it| it.round = None);
        }
        std::mem::replace(&mut self.topic.tiering, tiering) != tiering
    }

    fn configure(&mut self) -> Checked<bool> {
        for (node, replica) in self.running() {
            self.unless_impaired(node, ready(replica.log.configure(self.topic.config())))?;
        }
        Ok(true)
    }

    /// Advances the clock by ten minutes, or by more than `delete.retention.ms` if `is_long`. A long wait is skipped,
    /// returning `false`, unless all replicas can first catch up and sync. A replica that lagged for that long could
    /// miss tombstones, as it could in Kafka.
    pub(super) fn wait(&mut self, is_long: bool) -> Checked<bool> {
        if !is_long {
            self.machine.advance(10 * MINUTE_MS);
            return Ok(true);
        }
        self.catch_up()?;
        let end = self.oracle.current().end();
        for node in self.node_ids() {
            let has_all = self.nodes[node].fetched == Some(end) || self.leader == Some(node);
            if !has_all || self.nodes[node].removed_disk.is_some() || !self.checkpoint(node)? {
                return Ok(false);
            }
        }
        self.machine.advance(DELETE_RETENTION_MS + MINUTE_MS);
        self.oracle.allowed.expirable = end;
        Ok(true)
    }

    /// Tells the oracle which records the topic's retention settings now allow any replica to delete.
    pub(super) fn allow_retention(&mut self) {
        let config = self.topic.config();
        for node in self.node_ids().filter(|_| config.delete) {
            let history = self.oracle.history(self.nodes[node].followed);
            let by_time = config.retention_ms.map(|ms| history.older_until(self.machine.now_ms() - ms));
            let by_size = config.retention_bytes.map(|bytes| history.start_keeping(bytes));
            self.oracle.allow_deletion_before(by_time.max(by_size).unwrap_or(0));
        }
        if self.topic.tiering.mode == Mode::Delete {
            let remote_end =
                self.machine.store().segments(self.topic.id.topic_id).pop().map(|it| it.offsets.end);
            let local_starts = self.nodes.iter().map(|node| node.local.start);
            self.oracle.allow_deletion_before(local_starts.chain(remote_end).max().unwrap_or(0));
        }
    }
}
