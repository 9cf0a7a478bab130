//! Polls a subscribed consumer, and works around a fault of librdkafka.

use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerContext};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::BorrowedMessage;

/// Polls a consumer that subscribes to `topic`. Returns `Ok(None)` if nothing arrives within `timeout`.
///
/// If the coordinator moves between an assignment and its OffsetFetch, librdkafka 2.16 reports the error, keeps the
/// partitions and never reads them (<https://github.com/confluentinc/librdkafka/issues/5586>). This then subscribes
/// again. The client recovers from other errors by itself.
pub(crate) fn poll_subscribed<'a, C: ConsumerContext>(
    consumer: &'a BaseConsumer<C>,
    topic: &str,
    timeout: Duration,
) -> Result<Option<BorrowedMessage<'a>>, KafkaError> {
    use RDKafkaErrorCode::{CoordinatorNotAvailable, DestroyBroker, NotCoordinator, WaitingForCoordinator};
    let polled = consumer.poll(timeout).transpose();
    if let Err(KafkaError::MessageConsumption(
        NotCoordinator | CoordinatorNotAvailable | WaitingForCoordinator | DestroyBroker,
    )) = polled
    {
        consumer.unsubscribe();
        consumer.subscribe(&[topic])?;
    }
    polled
}
