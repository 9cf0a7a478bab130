//! A broker with more logs than its memory holds leaves some closed, and can still delete them.

use std::time::Duration;

use storage::{BallastFailure, LogConfig, LogManager};
use wire::ids::TopicPartition;

use crate::support::{append, config, create, numbers, start};

#[tokio::test]
async fn the_logs_beyond_the_limit_are_opened_when_others_are_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let manager = start(&[directory.path()]).await;
    let topics = ["__consumer_offsets", "a", "b", "c"];
    for (number, topic) in (0..).zip(topics) {
        append(&create(&manager, topic, LogConfig::default()).await, number, 8).await.unwrap();
    }
    manager.stop(None).await;
    drop(manager);

    let names = topics.map(|topic| TopicPartition::new(topic, 0));
    let manager = LogManager::start_limited(
        storage::DirectoryLocks::acquire(&[directory.path().to_owned()]).unwrap(),
        config(&[directory.path()]),
        BallastFailure::Shutdown,
        2,
    )
    .await
    .unwrap();
    assert_eq!(names.each_ref().map(|name| manager.is_waiting_for_room(name)), [false, false, true, true]);
    assert_eq!((manager.room_for_logs(), manager.names().len()), (0, 4));

    for name in [&names[2], &names[1]] {
        assert!(manager.delete(name).await.unwrap());
        assert!(!directory.path().join(name.to_string()).exists());
    }
    let opened = async {
        while manager.is_waiting_for_room(&names[3]) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), opened).await.unwrap();
    assert_eq!(numbers(&manager.get(&names[3]).unwrap()).await, [3]);
    manager.stop(None).await;
}
