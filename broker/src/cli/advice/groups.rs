//! Fetches the offsets of the consumer groups and share groups that a broker coordinates.

use anyhow::ensure;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, GroupId, ListGroupsRequest, OffsetFetchRequest,
};
use wire::client::Client;

use crate::pressure::advice::groups::GroupOffsets;

/// The most groups in one request.
const GROUPS_MAX: usize = 100;
/// The last version of OffsetFetch that names topics.
const OFFSET_FETCH_VERSION: i16 = 9;

pub(super) async fn fetch(client: &Client, offsets: &mut GroupOffsets) -> anyhow::Result<()> {
    let listed = client.call(ListGroupsRequest::default()).await?;
    ensure!(listed.error_code == 0, "ListGroups failed with error {}", listed.error_code);
    let ids = |is_share: bool| -> Vec<GroupId> {
        let groups =
            listed.groups.iter().filter(|group| group.group_type.eq_ignore_ascii_case("share") == is_share);
        groups.map(|group| group.group_id.clone()).collect()
    };
    for groups in ids(false).chunks(GROUPS_MAX) {
        fetch_committed(client, groups, offsets).await?;
    }
    for groups in ids(true).chunks(GROUPS_MAX) {
        fetch_shared(client, groups, offsets).await?;
    }
    Ok(())
}

async fn fetch_committed(
    client: &Client,
    groups: &[GroupId],
    offsets: &mut GroupOffsets,
) -> anyhow::Result<()> {
    let all_topics =
        |id: &GroupId| OffsetFetchRequestGroup::default().with_group_id(id.clone()).with_topics(None);
    let request = OffsetFetchRequest::default().with_groups(groups.iter().map(all_topics).collect());
    for group in client.call_at(request, OFFSET_FETCH_VERSION).await?.groups {
        offsets.is_incomplete |= group.error_code != 0;
        for topic in &group.topics {
            for partition in &topic.partitions {
                offsets.is_incomplete |= partition.error_code != 0;
                offsets.insert(
                    &group.group_id,
                    &topic.name,
                    partition.partition_index,
                    partition.committed_offset,
                );
            }
        }
    }
    Ok(())
}

async fn fetch_shared(client: &Client, groups: &[GroupId], offsets: &mut GroupOffsets) -> anyhow::Result<()> {
    let all_topics = |id: &GroupId| {
        DescribeShareGroupOffsetsRequestGroup::default().with_group_id(id.clone()).with_topics(None)
    };
    let request =
        DescribeShareGroupOffsetsRequest::default().with_groups(groups.iter().map(all_topics).collect());
    for group in client.call(request).await?.groups {
        offsets.is_incomplete |= group.error_code != 0;
        for topic in &group.topics {
            for partition in &topic.partitions {
                offsets.is_incomplete |= partition.error_code != 0;
                offsets.insert(
                    &group.group_id,
                    &topic.topic_name,
                    partition.partition_index,
                    partition.start_offset,
                );
            }
        }
    }
    Ok(())
}
