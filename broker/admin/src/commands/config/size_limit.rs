//! Bounds what `retention.bytes` deletes. Records differ in size, so only the sizes of segments give an offset.

use std::collections::HashMap;

use wire::ids::{BrokerId, TopicPartition};

use crate::client::{Admin, Partition, ReplicaDetails, Selection, Topic};

/// The sizes of the replicas that their brokers have reported.
pub(super) struct LogSizes {
    details: HashMap<(TopicPartition, BrokerId), ReplicaDetails>,
    local_bytes: HashMap<(TopicPartition, BrokerId), u64>,
}

impl LogSizes {
    pub(super) async fn gather(admin: &Admin, topics: &[Topic]) -> Self {
        let mut details = HashMap::new();
        let mut without_details = Vec::new();
        for (broker, replicas) in admin.replica_details(topics, Selection::All).await {
            match replicas {
                Ok(Some(replicas)) => {
                    details.extend(replicas.into_iter().map(|it| ((it.partition.clone(), broker), it)));
                }
                Ok(None) => without_details.push(broker),
                Err(_) => {}
            }
        }

        let mut local_bytes = HashMap::new();
        for (broker, directories) in admin.log_dirs(without_details).await {
            let replicas = directories.into_iter().flatten().flat_map(|directory| directory.replicas);
            let current = replicas.filter(|replica| !replica.is_future);
            local_bytes.extend(current.map(|replica| ((replica.partition, broker), replica.size_bytes)));
        }
        Self { details, local_bytes }
    }

    /// An offset from which every replica keeps its records under a limit of `limit_bytes`; `None` if none is known.
    /// The log starts at `start`, and its leader's disk at `local_start`.
    pub(super) fn first_kept(
        &self,
        partition: &Partition,
        start: i64,
        local_start: i64,
        limit_bytes: i64,
    ) -> Option<i64> {
        let limit_bytes = u64::try_from(limit_bytes).ok()?;
        let has_remote = start < local_start;
        let of_replica = |broker: &BrokerId| {
            let key = (partition.name.clone(), *broker);
            let Some(details) = self.details.get(&key) else {
                return (*self.local_bytes.get(&key)? <= limit_bytes && !has_remote).then_some(start);
            };
            let local_bytes: u64 = details.segments.iter().map(|(_, size_bytes)| size_bytes).sum();
            let has_room =
                details.remote_bytes.is_some_and(|it| it.saturating_add(local_bytes) <= limit_bytes);
            let remote_end = if has_remote && !has_room { local_start } else { start };
            Some(last_deleted_end(&details.segments, limit_bytes).unwrap_or(start).max(remote_end))
        };
        partition
            .replicas
            .iter()
            .try_fold(start, |first_kept, broker| Some(of_replica(broker)?.max(first_kept)))
    }
}

/// The end offset of the last segment that retention deletes: it deletes a segment if the rest still reaches the limit.
fn last_deleted_end(segments: &[(i64, u64)], limit_bytes: u64) -> Option<i64> {
    let mut later_bytes = 0;
    segments.iter().rev().find_map(|(end_offset, size_bytes)| {
        let is_deleted = later_bytes >= limit_bytes;
        later_bytes += size_bytes;
        is_deleted.then_some(*end_offset)
    })
}

#[cfg(test)]
mod tests {
    use super::last_deleted_end;

    #[test]
    fn the_sizes_of_segments_decide_and_not_their_records() {
        let segments = [(20_000, 100), (20_010, 100), (20_020, 100), (20_025, 50)];
        let ends = [0, 50, 51, 250, 251].map(|limit_bytes| last_deleted_end(&segments, limit_bytes));
        assert_eq!(ends, [Some(20_025), Some(20_020), Some(20_010), Some(20_000), None]);
    }
}
