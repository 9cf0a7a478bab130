//! Reserves space in this broker's log directories for planned replica moves that target them.

use std::collections::HashMap;

use metadata::MetadataImage;
use metadata::pressure::PlannedMove;
use wire::ids::{DirectoryId, TopicPartition};

use crate::config::PressureConfig;
use crate::pressure::Pressure;
use crate::pressure::report::DirectoryPressure;

/// A replica on its way to a directory.
#[derive(Debug)]
struct Incoming {
    partition: TopicPartition,
    remaining_bytes: u64,
    has_begun: bool,
}

/// Reserves space in `directory` for the incoming replica moves that fit, and returns their partitions. A new move
/// fits if disk usage would stay below the low watermark. A move that has already begun only has to keep it below the
/// high watermark.
fn accept(directory: &mut DirectoryPressure, mut incoming: Vec<Incoming>) -> Vec<TopicPartition> {
    incoming.sort_by_key(|incoming| !incoming.has_begun);
    let mut accepted = Vec::new();
    for Incoming { partition, remaining_bytes, has_begun } in incoming {
        let watermarks = directory.watermarks;
        let spare_bytes = if has_begun { watermarks.high_free_bytes } else { watermarks.low_free_bytes };
        if directory.room_bytes(spare_bytes) >= remaining_bytes.max(1) {
            directory.reserved_bytes += remaining_bytes;
            directory.incoming.push(partition.to_string());
            accepted.push(partition);
        }
    }
    accepted
}

impl Pressure {
    /// Reserves space in `directories` for incoming replica moves. Returns the target directory of each partition
    /// whose move was accepted.
    pub(in crate::pressure) fn reserve_space(
        &self,
        config: &PressureConfig,
        image: &MetadataImage,
        directories: &mut [DirectoryPressure],
    ) -> HashMap<TopicPartition, DirectoryId> {
        let planned: Vec<_> = PlannedMove::onto(image, self.node_id).collect();
        let rate = (!planned.is_empty()).then_some(config.move_bytes_per_second.unsigned_abs());
        self.replicas.throttles().limit_moves(rate);
        let mut reserved = HashMap::new();
        for directory in directories {
            let id = directory.id;
            let here = planned.iter().filter(|planned| planned.directory == id);
            let incoming = here.filter_map(|planned| self.incoming(image, planned)).collect();
            reserved.extend(accept(directory, incoming).into_iter().map(|partition| (partition, id)));
        }
        reserved
    }

    fn incoming(&self, image: &MetadataImage, planned: &PlannedMove) -> Option<Incoming> {
        let topic = image.topic_by_id(planned.topic_id)?.name.clone();
        let partition = TopicPartition { topic, partition: planned.partition };
        let mut copies = self.logs.get(&partition).into_iter().chain(self.logs.futures());
        let copy =
            copies.find(|log| *log.topic_partition() == partition && log.directory() == planned.directory);
        let remaining_bytes = planned.bytes.saturating_sub(copy.as_ref().map_or(0, |copy| copy.size_bytes()));
        Some(Incoming { partition, remaining_bytes, has_begun: copy.is_some() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pressure::report::Watermarks;

    /// Runs `accept` on a directory with `usable_bytes` free, and returns the indexes of the accepted `moves`. Each
    /// move is `(remaining_bytes, has_begun)`. The low and high disk watermarks are at 150 and 100 free bytes.
    fn accepted(usable_bytes: u64, moves: &[(u64, bool)]) -> Vec<i32> {
        let watermarks = Watermarks::new(&PressureConfig::read(&[].into()).unwrap(), 1000);
        let mut directory = DirectoryPressure { usable_bytes, watermarks, ..DirectoryPressure::default() };
        let incoming = moves.iter().zip(0..).map(|(&(remaining_bytes, has_begun), index)| Incoming {
            partition: TopicPartition::new("t", index),
            remaining_bytes,
            has_begun,
        });
        accept(&mut directory, incoming.collect()).iter().map(|it| it.partition).collect()
    }

    #[test]
    fn two_brokers_cannot_reserve_the_same_space() {
        assert_eq!(accepted(400, &[(200, false), (200, false), (50, false)]), [0, 2]);
        assert_eq!(accepted(400, &[(200, false), (200, true)]), [1], "a running move comes first");
    }

    #[test]
    fn a_running_move_loses_its_reservation_at_the_high_watermark() {
        assert_eq!(accepted(300, &[(200, false)]), [0; 0]);
        assert_eq!(accepted(300, &[(200, true)]), [0]);
        assert_eq!(accepted(299, &[(200, true)]), [0; 0]);
        assert_eq!(accepted(99, &[(0, true)]), [0; 0], "it has grown beyond its reservation");
    }
}
