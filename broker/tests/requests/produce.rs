//! Tests of Produce request validation. Record validation is tested in the `storage` crate.

use bytes::Bytes;
use kafka_protocol::ResponseError::*;
use wire::batch::{BatchBuilder, Compression, Marker};
use wire::ids::{ProducerEpoch, ProducerId};

use super::support::{Setup, batch, error, request, transactional};
use crate::one_node;

#[tokio::test]
async fn each_fault_of_a_request_has_kafka_s_error() {
    let setup = Setup::start().await;
    let whole = batch().build();
    let changed = |at: usize, bytes: &[u8]| {
        let mut changed = whole.to_vec();
        changed[at..at + bytes.len()].copy_from_slice(bytes);
        Bytes::from(changed)
    };
    let marker = Marker { committed: true, coordinator_epoch: 0 };
    let zstd = batch().compression(Compression::Zstd).build();

    let cases = [
        ("no batch", 9, Bytes::new(), Some(InvalidRecord)),
        ("a partial batch", 9, whole.slice(..40), Some(InvalidRecord)),
        ("two batches", 9, whole.repeat(2).into(), Some(InvalidRecord)),
        ("magic 1", 9, changed(16, &[1]), Some(InvalidRecord)),
        ("magic 3", 9, changed(16, &[3]), Some(CorruptMessage)),
        ("a negative length", 9, changed(8, &[0xff; 4]), Some(CorruptMessage)),
        ("a wrong CRC", 9, changed(70, b"?"), Some(CorruptMessage)),
        ("zstd too early", 6, zstd.clone(), Some(UnsupportedCompressionType)),
        ("no transactional id", 9, transactional((7, 0), 0), Some(TransactionalIdAuthorizationFailed)),
        ("zstd", 7, zstd, None),
        ("a partial batch behind a whole one", 9, [&whole, &whole[..40]].concat().into(), None),
    ];
    for (name, version, records, expected) in cases {
        assert_eq!(setup.produce_errors(request(None, "t", [records]), version).await, [expected], "{name}");
    }

    let invalid_acks = |topic| request(None, topic, [whole.clone()]).with_acks(2);
    assert_eq!(setup.produce_errors(invalid_acks("t"), 9).await, [Some(InvalidRequiredAcks)]);
    assert_eq!(setup.produce_errors(invalid_acks("other"), 9).await, [Some(UnknownTopicOrPartition)]);
    assert_eq!(setup.produce_errors(invalid_acks("t"), 13).await, [Some(UnknownTopicId)]);
    assert_eq!(setup.produce(request(None, "t", [whole]), 9).await[0].base_offset, 3);

    let (id, epoch) = setup.init("id").await;
    let marker = BatchBuilder::marker(ProducerId(id), ProducerEpoch(epoch), marker, 1_000);
    assert_eq!(setup.produce_errors(request(Some("id"), "t", [marker]), 12).await, [Some(InvalidRecord)]);
    setup.node.stop().await;
}

#[tokio::test]
async fn internal_topics_are_refused() {
    let setup = Setup::start().await;
    one_node::locate(&setup.client, 0, "group").await;
    for topic in ["__consumer_offsets", "__transaction_state"] {
        let errors = setup.produce_errors(request(None, topic, [batch().build()]), 9).await;
        assert_eq!(errors, [Some(InvalidTopicException)]);
    }
    setup.node.stop().await;
}

#[tokio::test]
async fn the_response_names_the_rejected_records() {
    let setup = Setup::start().await;
    let mut records = batch();
    records.append(i64::MAX, None, None);
    let response = setup.produce(request(None, "t", [records.build()]), 9).await.remove(0);
    assert_eq!((error(response.error_code), response.log_start_offset), (Some(InvalidTimestamp), 0));
    let [record] = &response.record_errors[..] else { unreachable!("{response:?}") };
    assert_eq!(record.batch_index, 1);
    assert!(record.batch_index_error_message.as_ref().unwrap().contains("message.timestamp.after.max.ms"));
    setup.node.stop().await;
}

#[tokio::test]
async fn every_transactional_batch_is_verified() {
    let setup = Setup::start().await;
    let producer = setup.init("id").await;
    let errors = async |version, batches: &[Bytes]| {
        setup.produce_errors(request(Some("id"), "t", batches.to_vec()), version).await
    };
    let twice = [transactional(producer, 0), transactional(producer, 1)];
    assert_eq!(errors(10, &twice).await, [Some(InvalidTxnState); 2]);
    assert_eq!(errors(11, &twice).await, [Some(TransactionAbortable); 2]);
    let stranger = transactional((producer.0 + 1, 0), 0);
    assert_eq!(errors(12, std::slice::from_ref(&stranger)).await, [Some(InvalidProducerIdMapping)]);
    assert_eq!(errors(12, &[stranger, twice[0].clone()]).await, [Some(InvalidProducerIdMapping); 2]);
    assert_eq!(errors(12, &[transactional((producer.0, 5), 0)]).await, [Some(InvalidProducerEpoch)]);
    // Sequence 0 was rejected above, so the next batch is out of order until sequence 0 is resent.
    assert_eq!(errors(12, &twice[1..]).await, [Some(OutOfOrderSequenceNumber)]);
    assert_eq!(errors(11, &twice[1..]).await, [Some(OutOfOrderSequenceNumber)]);
    assert_eq!(errors(12, &twice).await, [None; 2]);
    setup.node.stop().await;
}
