//! Checks that followers learn their leader's log start offset without any write.

use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::{ApiKey, DeleteRecordsRequest};

use super::{STEP_MS_MAX, World, retried, within};
use crate::check::records::Partition;
use crate::clients::consumer::{self, EARLIEST};
use crate::clients::session::Session;

const TIMEOUT_MS: u16 = 3000;

impl World {
    pub(super) async fn check_log_starts(&self, session: &mut Session) -> Result<(), String> {
        for partition in self.partitions() {
            if self.plan.topics[partition.0].setting("cleanup.policy") == "compact" {
                continue;
            }
            let followed = retried(session, async |it| delete_before_start(it, partition).await);
            if within(STEP_MS_MAX, followed).await.is_none() {
                return Err(format!("the followers of {partition:?} do not reach its log start offset"));
            }
        }
        Ok(())
    }
}

/// Deletes no record, but succeeds only once every in-sync replica has the leader's start.
async fn delete_before_start(session: &mut Session, partition: Partition) -> Option<()> {
    let start = consumer::list_offset(session, partition, EARLIEST, false).await?;
    let leader = session.assignment(partition).await?.leader?;
    let asked = DeleteRecordsPartition::default().with_partition_index(partition.1 as i32).with_offset(start);
    let topic =
        DeleteRecordsTopic::default().with_name(session.topic_name(partition.0)).with_partitions(vec![asked]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS.into());
    let response = session.call(leader, request, 1..=2, TIMEOUT_MS.into()).await?;
    let code = response.topics.first()?.partitions.first()?.error_code;
    session.is_ok(ApiKey::DeleteRecords, code).then_some(())
}
