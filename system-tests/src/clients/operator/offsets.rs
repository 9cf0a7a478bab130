//! The committed offsets of consumer groups.

use std::collections::BTreeMap;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, OffsetFetchRequest};

use super::topics::{name, text};
use super::{Operator, OperatorError, check_error_code};

impl Operator {
    /// The offsets that `group` has committed for `topic`, by partition.
    pub(crate) fn committed_offsets(
        &self,
        group: &str,
        topic: &str,
    ) -> Result<BTreeMap<i32, i64>, OperatorError> {
        let request = OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(None);
        let response = self.call_node(self.group_coordinator(group)?, &request, 7)?;
        check_error_code(|| format!("fetching the offsets of {group}"), response.error_code, None)?;
        let topics = response.topics.into_iter().filter(|found| found.name.as_str() == topic);
        let partitions = topics.flat_map(|found| found.partitions);
        Ok(partitions.map(|partition| (partition.partition_index, partition.committed_offset)).collect())
    }

    /// Commits `offset` and `metadata` for partitions `0..partitions` of a topic. The commit is made without joining
    /// the group, like that of a consumer with manually assigned partitions.
    pub(crate) fn commit_offsets(
        &self,
        group: &str,
        (topic, partitions): (&str, i32),
        offset: i64,
        metadata: &str,
    ) -> Result<(), OperatorError> {
        let partition = |index| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(index)
                .with_committed_offset(offset)
                .with_committed_metadata(Some(text(metadata)))
        };
        let topic = OffsetCommitRequestTopic::default()
            .with_name(name(topic))
            .with_partitions((0..partitions).map(partition).collect());
        let request =
            OffsetCommitRequest::default().with_group_id(GroupId(text(group))).with_topics(vec![topic]);
        let response = self.call_node(self.group_coordinator(group)?, &request, 8)?;
        let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
        results.try_for_each(|result| {
            check_error_code(|| format!("committing for {group}"), result.error_code, None)
        })
    }
}
