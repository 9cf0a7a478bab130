"""The basics through confluent-kafka, with both group protocols: confluent.py ADDRESS TOPIC"""

import sys
import time

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic, ResourceType

ADDRESS, TOPIC = sys.argv[1:]
CLUSTER = {"bootstrap.servers": ADDRESS}


def send(producer, prefix):
    values, errors = [f"{prefix}-{index}".encode() for index in range(30)], []
    for index, value in enumerate(values):
        producer.produce(TOPIC, value, partition=index % 3, on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    assert errors == [None] * len(values), errors
    return values


def consume(expected, protocol, producer=None):
    """Reads exactly these values, and commits the offsets, in a transaction if there is a producer."""
    settings = {"group.id": TOPIC, "group.protocol": protocol, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer(CLUSTER | settings)
    consumer.subscribe([TOPIC])
    read = [message.value() for message in consumer.consume(len(expected), 60)]
    assert sorted(read) == sorted(expected), read
    if producer is None:
        consumer.commit(asynchronous=False)
    else:
        producer.begin_transaction()
        producer.send_offsets_to_transaction(consumer.position(consumer.assignment()), consumer.consumer_group_metadata(), 60)
        producer.commit_transaction(60)
    consumer.close()


def only(futures):
    [future] = futures.values()
    return future.result(60)


admin = AdminClient(CLUSTER)
only(admin.create_topics([NewTopic(TOPIC, 2, 1, config={"retention.ms": "3600000"})]))
only(admin.create_partitions([NewPartitions(TOPIC, 3)]))
while len(admin.list_topics(TOPIC).topics[TOPIC].partitions) < 3:
    time.sleep(0.05)

for codec, protocol in zip(["none", "gzip", "snappy", "lz4", "zstd"], ["classic", "consumer"] * 3):
    # A new member of the same group must resume after the previous codec's records.
    consume(send(Producer(CLUSTER | {"compression.type": codec, "enable.idempotence": True}), codec), protocol)

transactional = Producer(CLUSTER | {"transactional.id": TOPIC})
transactional.init_transactions(60)
for protocol in ["classic", "consumer"]:
    transactional.begin_transaction()
    send(transactional, "aborted")
    transactional.abort_transaction(60)
    transactional.begin_transaction()
    sent = send(transactional, protocol)
    transactional.commit_transaction(60)
    consume(sent, protocol, transactional)

assert only(admin.describe_configs([ConfigResource(ResourceType.TOPIC, TOPIC)]))["retention.ms"].value == "3600000"
assert len(only(admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(TOPIC)])).topic_partitions) == 3
only(admin.delete_topics([TOPIC]))
print("produce, group consume, admin and transactions passed")
