use wire::batch::BatchBuilder;
use wire::ids::{TopicIdPartition, TopicPartition};

use super::*;
use crate::{LogManager, Placement, StorageConfig};

#[tokio::test]
async fn an_internal_error_costs_no_more_than_one_operation() {
    let folder = tempfile::tempdir().unwrap();
    let config = StorageConfig {
        log_dirs: vec![folder.path().to_owned()],
        cluster_id: Some("cluster".to_owned()),
        ballast_bytes: 0,
        ..StorageConfig::default()
    };
    let manager = LogManager::start(config).await.unwrap();
    let partition =
        TopicIdPartition { topic_id: TopicId::random(), topic_partition: TopicPartition::new("topic", 0) };
    let log = manager.create(&partition, Placement::Any, LogConfig::default()).await.unwrap();
    let append = || {
        let mut batch = BatchBuilder::new(Offset(0));
        batch.append(now_ms(), None, Some(b"value"));
        log.append_leader(batch.build(), LeaderEpoch(0), Origin::Client)
    };
    append().await.unwrap();
    let failed = log.write(Access::Append, |_| -> Result<(), LogError> { panic!("as meant") }).await;
    assert!(matches!(failed, Err(PartitionError::Internal)), "{failed:?}");
    assert_eq!(append().await.unwrap().first_offset, Offset(1));
    assert!(log.read(Offset(0), 1000, Offset(2), true).await.unwrap().end_offset() == Offset(2));
    manager.stop(None).await;
}
