//! Runs long computations on the metadata without blocking other Tokio tasks. Blocking would delay Raft heartbeats
//! and trigger an election.

use tokio::runtime::{Handle, RuntimeFlavor};

use crate::MetadataImage;

/// Work on at least this many partitions, or this many bytes of records, can take tens of milliseconds. It runs in
/// `block_in_place` so that it does not delay other Tokio tasks.
const LONG_PARTITIONS: usize = 2_000;
const LONG_BYTES: usize = 64 << 10;

/// Runs `work`, which may visit every partition of `image`. If the image is large, the runtime's other tasks are
/// first moved to another thread.
pub fn over_partitions<T>(image: &MetadataImage, work: impl FnOnce() -> T) -> T {
    let mut partitions = 0;
    let is_long = image.topics().any(|topic| {
        partitions += topic.partitions.len();
        partitions >= LONG_PARTITIONS
    });
    run(is_long, work)
}

/// As [`over_partitions`], for work on encoded records.
pub fn over_records<T>(size_bytes: usize, work: impl FnOnce() -> T) -> T {
    run(size_bytes >= LONG_BYTES, work)
}

fn run<T>(is_long: bool, work: impl FnOnce() -> T) -> T {
    // `block_in_place` panics on a single-threaded runtime, which the simulation tests use, so run the work directly
    // there.
    let has_threads =
        || Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread);
    if is_long && has_threads() { tokio::task::block_in_place(work) } else { work() }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use wire::ids::TopicId;
    use wire::records::metadata::{PartitionRecord, TopicRecord};

    use super::*;

    /// Spawns a task and blocks the thread until that task has run, or times out.
    fn wait_for_another_task() -> Result<(), mpsc::RecvTimeoutError> {
        let (ran, has_run) = mpsc::channel();
        tokio::spawn(async move { ran.send(()) });
        has_run.recv_timeout(Duration::from_secs(60))
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_long_work_on_the_only_worker_thread() {
        let mut image = MetadataImage::default();
        let topic_id = TopicId::random();
        image.apply(TopicRecord { name: "t".into(), topic_id }.into());
        for partition_id in (0..).take(LONG_PARTITIONS) {
            image.apply(PartitionRecord { topic_id, partition_id, ..Default::default() }.into());
        }
        let task = tokio::spawn(async move {
            [over_partitions(&image, wait_for_another_task), over_records(LONG_BYTES, wait_for_another_task)]
        });
        assert_eq!(task.await.unwrap(), [Ok(()), Ok(())]);
    }

    #[tokio::test]
    async fn a_runtime_of_one_thread_does_long_work_itself() {
        assert_eq!(over_records(LONG_BYTES, || 7), 7);
    }
}
