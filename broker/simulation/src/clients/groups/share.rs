//! Fetching and accepting records as a member of a share group.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use wire::ids::TopicId;
use wire::messages::{
    AcknowledgementBatch, ShareAcknowledgeRequest, ShareFetchRequest, SharePartition, ShareTopic,
};

use super::Member;
use crate::check::{self, Kind, report};
use crate::clients::session::{Session, text};
use crate::os::clock;

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;

/// Opens a share session, and accepts its records while closing it.
pub(super) async fn consume(session: &mut Session, member: &Member, index: i32) -> Option<()> {
    let world = session.world;
    let partition = (session.client.topic, index as usize);
    let assignment = session.assignment(partition).await?;
    if member.topic_id != Some(TopicId(assignment.topic_id)) {
        return None;
    }
    let topics = |acknowledgement_batches| {
        let partitions = vec![SharePartition { partition_index: index, acknowledgement_batches }];
        vec![ShareTopic { topic_id: TopicId(assignment.topic_id), partitions }]
    };
    let (group_id, member_id) = (Some(text(&member.group)), Some(member.id.clone()));
    let request = ShareFetchRequest {
        group_id: group_id.clone(),
        member_id: member_id.clone(),
        max_wait_ms: 200,
        max_records: 50,
        batch_size: 50,
        topics: topics(Vec::new()),
        ..ShareFetchRequest::default()
    };
    let asked_ms = clock::now_ms();
    let node = assignment.leader?;
    let response = session.call(node, request, 1..=2, 200).await?.0;
    let fetched = response.responses.first().and_then(|topic| topic.partitions.first());
    // As in Kafka, a share partition whose state is lost waits for an operator to choose its offset.
    let lacks_state = fetched.is_some_and(|it| it.error_code == ResponseError::UnknownServerError.code());
    if lacks_state && world.health.borrow().may_lack_share_state {
        return Some(());
    }
    if !session.is_ok(ApiKey::ShareFetch, response.error_code)
        || !session.is_ok(ApiKey::ShareFetch, fetched.map_or(0, |it| it.error_code))
    {
        return None;
    }
    let acquired = Vec::from_iter(
        fetched.iter().flat_map(|it| &it.acquired_records).map(|it| (it.first_offset, it.last_offset)),
    );
    let keys = Vec::from_iter(
        acquired
            .iter()
            .flat_map(|(first, last)| *first..=*last)
            .map(|offset| (member.group.clone(), partition, offset)),
    );
    for key in &keys {
        if let Some(accepted_ms) = world.clients.borrow().accepted_ms.get(key)
            && accepted_ms.1 < asked_ms
            && world.share_validity.get().covers(accepted_ms.0)
            && world.records.borrow().histories[&partition].validity.covers(accepted_ms.0)
            && world.health.borrow().is_undisturbed_since(node, asked_ms.saturating_sub(15_000))
        {
            report(
                Kind::Redelivered,
                format!("node {node} delivers {key:?}, which was accepted at {accepted_ms:?} ms"),
            );
        }
    }

    let answer = if world.sabotages(Kind::Redelivered) { RELEASE } else { ACCEPT };
    let batch = |(first_offset, last_offset)| AcknowledgementBatch {
        first_offset,
        last_offset,
        acknowledge_types: vec![answer],
    };
    let topics =
        if acquired.is_empty() { Vec::new() } else { topics(acquired.into_iter().map(batch).collect()) };
    let request =
        ShareAcknowledgeRequest { group_id, member_id, share_session_epoch: -1, is_renew_ack: false, topics };
    let response = session.call(node, request, 1..=2, 0).await?;
    let code =
        response.responses.first().and_then(|topic| topic.partitions.first()).map_or(0, |it| it.error_code);
    if !session.is_ok(ApiKey::ShareAcknowledge, response.error_code)
        || !session.is_ok(ApiKey::ShareAcknowledge, code)
    {
        return None;
    }
    for key in keys {
        check::count("accepted records");
        world.clients.borrow_mut().accepted_ms.insert(key, (asked_ms, clock::now_ms()));
    }
    Some(())
}
