//! The states of records on their way to a dead-letter queue.

use coordinator::journal::Reply;
use coordinator::share::{
    AcknowledgeType, Acknowledgement, AcquireSize, DeadLetterCause, DeadLetters, Deliveries, DeliveryLimits,
};
use wire::ids::Offset;

const LIMITS: DeliveryLimits = DeliveryLimits { deliveries_max: 2, in_flight_max: 100, lock_ms: 1_000 };

/// Acquires whichever records at offsets 0 to 2 are available.
fn acquire(deliveries: &mut Deliveries) {
    let size = AcquireSize { records_max: 10, is_limit_strict: false, portion: 10 };
    deliveries.acquire(&"a".into(), (Offset(0), Offset(3)), &[(Offset(0), Offset(2))], size, 0);
}

fn acknowledge(deliveries: &mut Deliveries, offset: i64, verdict: AcknowledgeType) {
    let given = Acknowledgement { first: Offset(offset), last: Offset(offset), verdict };
    deliveries.acknowledge(&"a".into(), &[given], Reply::channel().0, 0);
}

fn letters(offset: i64, deliveries: i16, cause: DeadLetterCause) -> Option<DeadLetters> {
    Some(DeadLetters { first: Offset(offset), last: Offset(offset), deliveries, cause })
}

#[test]
fn a_record_stays_in_flight_until_the_queue_has_it() {
    let mut deliveries = Deliveries::new(LIMITS, Offset(0), false, &[]);
    deliveries.set_dead_letter_queue(true);
    acquire(&mut deliveries);
    acknowledge(&mut deliveries, 2, AcknowledgeType::Release);
    deliveries.take_write(0).unwrap();
    deliveries.written(Ok(()), 0);
    acquire(&mut deliveries);
    acknowledge(&mut deliveries, 0, AcknowledgeType::Reject);
    acknowledge(&mut deliveries, 1, AcknowledgeType::Accept);
    deliveries.tick(1_000);
    assert_eq!(deliveries.next_dead_letters(), None, "the decision is not persisted yet");
    let change = deliveries.take_write(1_000).unwrap();
    assert_eq!(change.batches.iter().map(|batch| batch.delivery_state).collect::<Vec<_>>(), [3, 2, 3]);
    assert_eq!((change.start, deliveries.complete_count(change.start)), (Offset(0), 1));
    deliveries.written(Ok(()), 1_000);

    let next_leader = Deliveries::new(LIMITS, change.start, false, &change.batches);
    for mut deliveries in [deliveries, next_leader] {
        assert_eq!((deliveries.next(), deliveries.is_idle()), (Some(Offset(3)), false));
        assert_eq!(deliveries.next_dead_letters(), letters(0, 1, DeadLetterCause::Rejected));
        deliveries.archive(Offset(0), Offset(0));
        assert_eq!(deliveries.next_dead_letters(), letters(2, 2, DeadLetterCause::DeliveryCountExceeded));
        deliveries.archive(Offset(2), Offset(2));
        assert_eq!(deliveries.take_write(1_000).unwrap().start, Offset(3));
    }
}
