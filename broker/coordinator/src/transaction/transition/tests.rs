use super::*;

const FRESH: ProducerId = ProducerId(8);

fn open(epoch: i16) -> (Transaction, Producer) {
    let mut transaction = Transaction::new(ProducerId(7), 0);
    transaction.producer.epoch = ProducerEpoch(epoch);
    let producer = transaction.producer;
    let partitions = [TopicPartition::new("t", 0)].into();
    (transaction.add(producer, &partitions, 1).unwrap().unwrap(), producer)
}

fn decided(end: Result<End, ResponseError>) -> Transaction {
    match end {
        Ok(End::Decide(next)) => next,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_retried_end_txn_gets_the_same_response() {
    let (transaction, producer) = open(3);
    let commit = |known: &Transaction| known.end(producer, Decision::Commit, true, None, 2);
    let prepared = decided(commit(&transaction));
    assert_eq!(prepared.next_producer(), Producer { epoch: ProducerEpoch(4), ..producer });
    assert_eq!(commit(&prepared), Err(ResponseError::ConcurrentTransactions));
    let complete = prepared.complete(Decision::Commit, 3);
    assert_eq!(commit(&complete), Ok(End::Already));
    assert_eq!(complete.next_producer(), prepared.next_producer());
    let changed_its_mind = complete.end(producer, Decision::Abort, true, None, 4);
    assert_eq!(changed_its_mind, Err(ResponseError::InvalidTxnState));
}

#[test]
fn epoch_exhaustion_assigns_a_new_producer_id() {
    let (transaction, producer) = open(i16::MAX - 1);
    let prepared = decided(transaction.end(producer, Decision::Commit, true, Some(FRESH), 2));
    let next = Producer { id: FRESH, epoch: ProducerEpoch(0) };
    assert_eq!((prepared.producer.id, prepared.next_producer()), (producer.id, next));
    let complete = prepared.complete(Decision::Commit, 3);
    assert_eq!(complete.producer, next);
    assert_eq!(complete.end(producer, Decision::Commit, true, None, 4), Ok(End::Already));
    let restarted = complete.init(Some(producer), 1_000, Some(ProducerId(9)), true, 5).unwrap();
    assert_eq!(restarted.producer, next, "it repeats itself");
}

#[test]
fn a_restart_fences_the_previous_producer() {
    let (transaction, producer) = open(3);
    let aborting = transaction.init(None, 1_000, Some(FRESH), true, 2).unwrap();
    assert_eq!(aborting.status, Status::Prepare(Decision::Abort));
    let next = aborting.complete(Decision::Abort, 3).init(None, 1_000, Some(FRESH), true, 4).unwrap();
    assert_eq!(next.producer.epoch, ProducerEpoch(5));
    assert_eq!(next.accept(producer), Err(ResponseError::ProducerFenced));
}

fn init(known: &Transaction, expected: Option<Producer>) -> Result<Transaction, ResponseError> {
    known.init(expected, 1_000, Some(FRESH), true, 9)
}

fn in_epoch(producer: Producer, epoch: i16) -> Producer {
    Producer { epoch: ProducerEpoch(epoch), ..producer }
}

#[test]
fn end_has_kafka_s_result_in_every_state_and_epoch() {
    use Decision::{Abort, Commit};
    // The expected EndTxn results under transaction versions 1 and 2. The four letters are for commit and abort in
    // the current epoch, then in the previous epoch: D = decides, A = already complete, I = INVALID_TXN_STATE, F =
    // PRODUCER_FENCED, C = CONCURRENT_TRANSACTIONS.
    let table = [
        (Status::Empty, "II FF", "ID FF"),
        (Status::Ongoing, "DD FF", "DD FF"),
        (Status::Prepare(Commit), "CC FF", "CC CC"),
        (Status::Prepare(Abort), "CC FF", "CC CC"),
        (Status::Complete(Commit), "AI FF", "ID AI"),
        (Status::Complete(Abort), "IA FF", "ID IA"),
    ];

    let (open, producer) = open(3);
    for (status, version_1, version_2) in table {
        let known = Transaction { status, ..open.clone() };
        let results = |new_epoch| {
            let letter =
                |epoch, decision| match known.end(in_epoch(producer, epoch), decision, new_epoch, None, 2) {
                    Ok(End::Decide(_)) => 'D',
                    Ok(End::Already) => 'A',
                    Err(ResponseError::InvalidTxnState) => 'I',
                    Err(ResponseError::ProducerFenced) => 'F',
                    Err(ResponseError::ConcurrentTransactions) => 'C',
                    Err(_) => '?',
                };
            String::from_iter([letter(3, Commit), letter(3, Abort), ' ', letter(2, Commit), letter(2, Abort)])
        };
        assert_eq!([results(false), results(true)], [version_1, version_2], "{status:?}");
    }
}

#[test]
fn a_producer_whose_transactional_id_is_unknown_starts_again() {
    let (_, producer) = open(3);
    let next = init(&Transaction::new(FRESH, 0), Some(producer)).unwrap();
    assert_eq!(next.producer, Producer { id: FRESH, epoch: ProducerEpoch(0) });
}

#[test]
fn an_aborted_producer_resumes_only_with_transaction_version_2() {
    let (transaction, producer) = open(3);
    let aborted = |may_resume| transaction.fence(may_resume, 2).complete(Decision::Abort, 3);
    assert_eq!(init(&aborted(false), Some(producer)), Err(ResponseError::ProducerFenced));
    let resumed = init(&aborted(true), Some(producer)).unwrap();
    assert_eq!(resumed.producer, in_epoch(producer, 4));
    assert_eq!(init(&resumed, Some(producer)).as_ref(), Ok(&resumed), "a retry");
    let replaced = init(&resumed, None).unwrap();
    for zombie in [producer, resumed.producer] {
        assert_eq!(init(&replaced, Some(zombie)), Err(ResponseError::ProducerFenced));
    }
}

#[test]
fn a_producer_resumes_after_an_end_whose_response_it_missed() {
    let (transaction, producer) = open(3);
    let ended =
        decided(transaction.end(producer, Decision::Commit, true, None, 2)).complete(Decision::Commit, 3);
    assert_eq!(init(&ended, Some(producer)).unwrap().producer, in_epoch(producer, 4));
}

#[test]
fn a_timeout_in_the_last_epoch_leads_to_a_new_producer_id() {
    let (transaction, producer) = open(LAST_EPOCH);
    let aborted = transaction.fence(true, 2).complete(Decision::Abort, 3);
    let first = Producer { id: FRESH, epoch: ProducerEpoch(0) };
    let resumed = init(&aborted, Some(producer)).unwrap();
    assert_eq!(resumed.producer, first);
    assert_eq!(init(&resumed, Some(producer)).unwrap().producer, first, "a retry");
    let abort = |known: &Transaction| known.end(producer, Decision::Abort, true, Some(FRESH), 4);
    let ended = decided(abort(&aborted)).complete(Decision::Abort, 5);
    assert_eq!((ended.producer, abort(&ended)), (first, Ok(End::Already)));
}

#[test]
fn a_replaced_producer_id_never_learns_a_later_epoch() {
    let (transaction, zombie) = open(LAST_EPOCH);
    let idle = Transaction { status: Status::Empty, ..transaction };
    let taken_over = init(&idle, None).unwrap();
    let renewed = init(&idle, Some(zombie)).unwrap();
    let in_use = renewed.add(renewed.producer, &BTreeSet::new(), 10).unwrap().unwrap();
    for known in [taken_over, init(&renewed, None).unwrap(), in_use] {
        assert_eq!(init(&known, Some(zombie)), Err(ResponseError::ProducerFenced));
    }
}

#[test]
fn each_transaction_has_its_own_start_time() {
    let (transaction, producer) = open(3);
    let ended =
        decided(transaction.end(producer, Decision::Commit, false, None, 2)).complete(Decision::Commit, 3);
    assert_eq!(ended.started_at, Some(1));
    assert_eq!(ended.add(producer, &BTreeSet::new(), 7).unwrap().unwrap().started_at, Some(7));
}
