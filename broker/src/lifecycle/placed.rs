//! The directory assignments of replicas (AssignReplicasToDirs, KIP-858).

use std::collections::{HashMap, HashSet};

use kafka_protocol::messages::AssignReplicasToDirsRequest;
use kafka_protocol::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use metadata::{MetadataImage, PartitionImage};
use wire::ids::{BrokerEpoch, BrokerId, DirectoryId, TopicId};

/// A replica and its directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Placed {
    pub(crate) topic_id: TopicId,
    pub(crate) partition: i32,
    pub(crate) directory: DirectoryId,
}

impl Placed {
    /// The most replicas that a controller takes in one request.
    pub(crate) const REQUEST_MAX: usize = 2000;

    /// Builds the request. If a replica has several assignments, the last one wins.
    pub(crate) fn request(
        me: BrokerId,
        epoch: Option<BrokerEpoch>,
        all: &[Self],
    ) -> AssignReplicasToDirsRequest {
        let latest: HashMap<_, _> =
            all.iter().map(|it| ((it.topic_id, it.partition), it.directory)).collect();
        let mut directories: HashMap<DirectoryId, HashMap<TopicId, Vec<PartitionData>>> = HashMap::new();
        for ((topic_id, partition), directory) in latest {
            let partitions = directories.entry(directory).or_default().entry(topic_id).or_default();
            partitions.push(PartitionData::default().with_partition_index(partition));
        }
        let topic = |(id, partitions): (TopicId, _)| {
            TopicData::default().with_topic_id(id.0).with_partitions(partitions)
        };
        let directory = |(id, topics): (DirectoryId, HashMap<_, _>)| {
            DirectoryData::default().with_id(id.0).with_topics(topics.into_iter().map(topic).collect())
        };
        AssignReplicasToDirsRequest::default()
            .with_broker_id(me.0.into())
            .with_broker_epoch(epoch.map_or(-1, |epoch| epoch.0))
            .with_directories(directories.into_iter().map(directory).collect())
    }

    /// Finds the in-sync replicas in `saturated` (full) directories whose partitions have no healthy replica to fail
    /// over to. Each is assigned to its directory's reserve id, a second directory id that stays online. Send these
    /// assignments before reporting the directories offline, so that the partitions keep their leaders.
    pub(crate) fn without_successor(
        image: &MetadataImage,
        me: BrokerId,
        saturated: &HashSet<DirectoryId>,
    ) -> Vec<Self> {
        let partitions = image.topics().flat_map(|topic| topic.partitions.iter().map(|it| (topic.id, it)));
        let moves = partitions.filter_map(|(topic_id, (index, partition))| {
            let directory = partition.directory_of(me).filter(|directory| saturated.contains(directory))?;
            let is_last = partition.isr.contains(&me) && healthy_in_sync(image, partition, me) == 0;
            is_last.then(|| Self { topic_id, partition: *index, directory: directory.reserve() })
        });
        moves.collect()
    }
}

/// Whether a replica is on an active broker, in a log directory that is online and not full.
pub(crate) fn is_healthy(image: &MetadataImage, partition: &PartitionImage, replica: BrokerId) -> bool {
    let broker = image.broker(replica);
    let directory = partition.directory_of(replica);
    broker.zip(directory).is_some_and(|(broker, directory)| {
        broker.is_active() && broker.has_directory(directory) && !directory.is_reserve()
    })
}

/// The number of healthy replicas in the ISR, apart from this broker's.
pub(crate) fn healthy_in_sync(image: &MetadataImage, partition: &PartitionImage, me: BrokerId) -> usize {
    partition.isr.iter().filter(|replica| **replica != me && is_healthy(image, partition, **replica)).count()
}
