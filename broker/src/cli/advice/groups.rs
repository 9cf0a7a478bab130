//! Fetches the positions of the cluster's consumer groups and share groups.

use std::time::Duration;

use admin::commands::Readers;
use admin::terminal::Failures;

use crate::cli::connection::Connection;
use crate::pressure::advice::groups::GroupOffsets;

/// A coordinator's groups are skipped if it does not respond within this time.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn fetch(client: &Connection) -> anyhow::Result<GroupOffsets> {
    let mut unknown = Failures::default();
    let readers = Readers::gather(&client.admin(TIMEOUT).await?, &mut unknown).await;

    let mut positions = GroupOffsets::default();
    positions.is_incomplete = !unknown.is_empty();
    for (topic, group, offsets) in readers.iter() {
        // Register the group as a reader of the topic with a placeholder, offset 0 in partition 0, which a real
        // commit overwrites. A group without committed offsets then counts as having read nothing, instead of being
        // overlooked.
        positions.insert(group, topic.as_str(), 0, 0);
        for (partition, offset) in offsets {
            positions.insert(group, topic.as_str(), *partition, *offset);
        }
    }
    Ok(positions)
}
