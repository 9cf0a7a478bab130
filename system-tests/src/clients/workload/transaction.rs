//! Timeouts and cancellation for librdkafka's blocking transaction calls.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use rdkafka::TopicPartitionList;
use rdkafka::consumer::ConsumerGroupMetadata;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseProducer, Producer as _, ProducerContext};
use rdkafka::util::Timeout;

/// The timeout of one transaction operation.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between checks for cancellation.
const CANCEL_CHECK_INTERVAL: Duration = Duration::from_millis(200);
const FLUSH_INTERVAL: Duration = Duration::from_millis(2);

/// The timeout of [`send_offsets`], and the `socket.timeout.ms` of its producer.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait before abandoning a `send_offsets` call that is stuck in librdkafka. It exceeds the call's own
/// timeout plus one request timeout, so that a broker that is merely slow causes a normal timeout error first.
const SEND_OFFSETS_DEADLINE: Duration = Duration::from_secs(15);

/// Adds consumed offsets to the open transaction. After an error, the producer must be replaced.
///
/// The call runs on a separate thread that can be abandoned, because it can block indefinitely. librdkafka 2.16
/// applies no timeout while waiting for a connection to the group coordinator (`rdkafka_coord.c` never reads
/// `creq_ts_timeout`). If the cached coordinator has disappeared from the Metadata response, librdkafka has discarded
/// that broker, and waits until some other connection opens or closes.
pub(super) fn send_offsets(
    producer: &Arc<BaseProducer>,
    offsets: TopicPartitionList,
    group: ConsumerGroupMetadata,
) -> anyhow::Result<()> {
    let (producer, (sender, receiver)) = (Arc::clone(producer), mpsc::sync_channel(1));
    std::thread::Builder::new()
        .name("send-offsets".into())
        .spawn(move || sender.send(producer.send_offsets_to_transaction(&offsets, &group, REQUEST_TIMEOUT)))
        .context("starting a thread")?;
    let result = receiver.recv_timeout(SEND_OFFSETS_DEADLINE).ok();
    Ok(result.context("librdkafka's send_offsets_to_transaction ignored its timeout")??)
}

/// Waits briefly for all outstanding delivery reports, and is meant to be called repeatedly by [`retry_step`]. A
/// blocking `flush` call is avoided because it polls only every 100 ms, which would limit a producer to ten
/// transactions a second.
pub(super) fn flush<C: ProducerContext>(producer: &BaseProducer<C>) -> Result<(), KafkaError> {
    producer.flush(Duration::ZERO).or_else(|_| {
        producer.poll(FLUSH_INTERVAL);
        producer.flush(Duration::ZERO)
    })
}

/// Calls `step` with short timeouts until it finishes, [`TIMEOUT`] passes or `is_cancelled` returns true.
/// librdkafka resumes a timed-out operation when it is called again (see `rd_kafka_commit_transaction`).
///
/// # Errors
/// The last error of `step`, which is usually `OperationTimedOut` after a timeout.
pub(super) fn retry_step(
    is_cancelled: impl Fn() -> bool,
    mut step: impl FnMut(Timeout) -> Result<(), KafkaError>,
) -> Result<(), KafkaError> {
    let started = Instant::now();
    loop {
        match step(Timeout::After(CANCEL_CHECK_INTERVAL)) {
            Err(error) if is_resumable(&error) && started.elapsed() < TIMEOUT && !is_cancelled() => {}
            result => return result,
        }
    }
}

/// Whether a transactional call can be resumed after `error`. Retriable errors count as well as timeouts, because a
/// timed-out `init_transactions` reports the broker's last error instead of a timeout.
fn is_resumable(error: &KafkaError) -> bool {
    error.rdkafka_error_code() == Some(RDKafkaErrorCode::OperationTimedOut)
        || matches!(error, KafkaError::Transaction(error) if error.is_retriable())
}
