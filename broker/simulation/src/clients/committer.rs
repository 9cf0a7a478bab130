//! Commits, reads and deletes the offsets of groups that have no members.

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    ApiKey, DeleteGroupsRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest,
};

use super::session::{Coordinator, Session, text};
use crate::check::offsets::Key;
use crate::check::{self};
use crate::os::clock;

pub(super) async fn run(session: &mut Session, group_id_bytes: usize) {
    let world = session.world;
    // Each group is used for a while and then left alone, so that what became of its last request stays visible.
    loop {
        let group = format!(
            "{:x<group_id_bytes$}",
            format!("c{}-{}-", session.id.unwrap_or_default().0, clock::now_ms())
        );
        session.note_coordinator(Coordinator::Group, &group);
        let mut keys = std::collections::BTreeSet::new();
        for _ in 0..session.random.magnitude(1, 60) {
            let topic = session.random.index(world.plan.topics.len());
            let key = (group.clone(), topic, session.random.index(session.partitions(topic)));
            keys.insert(key.clone());
            let is_committed = commit(session, &key).await.is_some();
            session.pause().await;
            if is_committed && fetch(session, &key).await.is_some() {
                session.note_success();
            } else {
                session.back_off().await;
            }
        }
        if session.random.percent(60) && delete(session, &group, &Vec::from_iter(keys)).await.is_none() {
            session.back_off().await;
        }
    }
}

pub(crate) async fn commit(session: &mut Session, key: &Key) -> Option<()> {
    let (group, topic, partition) = key;
    let node = session.coordinator(Coordinator::Group, group).await?;
    let offset = clock::now_ms() as i64;
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(*partition as i32)
        .with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(session.topic_name(*topic))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default().with_group_id(GroupId(text(group))).with_topics(vec![topic]);
    session.world.offsets.borrow_mut().on_sent(key, Some(offset));
    let response = session.call(node, request, 2..=9, 0).await?;
    if !session.is_ok(ApiKey::OffsetCommit, response.topics.first()?.partitions.first()?.error_code) {
        return None;
    }
    session.world.offsets.borrow_mut().on_acknowledged(key);
    check::count("committed offsets");
    Some(())
}

/// Reads and checks a committed offset, which is `Some(None)` if there is none.
pub(crate) async fn fetch(session: &mut Session, key: &Key) -> Option<Option<i64>> {
    let (group, topic, partition) = key;
    let node = session.coordinator(Coordinator::Group, group).await?;
    let topic = OffsetFetchRequestTopic::default()
        .with_name(session.topic_name(*topic))
        .with_partition_indexes(vec![*partition as i32]);
    let request =
        OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(Some(vec![topic]));
    let asked_ms = clock::now_ms();
    let response = session.call(node, request, 2..=7, 0).await?;
    if !session.is_ok(ApiKey::OffsetFetch, response.error_code) {
        return None;
    }
    let response = response.topics.first()?.partitions.first()?;
    if !session.is_ok(ApiKey::OffsetFetch, response.error_code) {
        return None;
    }
    let offset = Some(response.committed_offset).filter(|offset| *offset >= 0);
    // As in Kafka, a coordinator that is cut off does not know of its successor, and answers from its own state.
    if session.world.health.borrow().is_undisturbed_since(node, asked_ms.saturating_sub(15_000)) {
        session.world.note_expiry();
        session.world.offsets.borrow().on_fetched(key, offset);
    }
    Some(offset)
}

async fn delete(session: &mut Session, group: &str, keys: &[Key]) -> Option<()> {
    let node = session.coordinator(Coordinator::Group, group).await?;
    keys.iter().for_each(|key| session.world.offsets.borrow_mut().on_sent(key, None));
    let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(group))]);
    let response = session.call(node, request, 0..=2, 0).await?;
    if !session.is_ok(ApiKey::DeleteGroups, response.results.first()?.error_code) {
        return None;
    }
    keys.iter().for_each(|key| session.world.offsets.borrow_mut().on_acknowledged(key));
    check::count("deleted groups");
    Some(())
}
