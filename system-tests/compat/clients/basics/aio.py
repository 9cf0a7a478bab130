"""The basics through aiokafka: aio.py ADDRESS TOPIC"""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewPartitions, NewTopic
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType

ADDRESS, TOPIC = sys.argv[1:]


async def send(producer, prefix):
    values = [f"{prefix}-{index}".encode() for index in range(30)]
    await asyncio.gather(*[await producer.send(TOPIC, value, partition=index % 3) for index, value in enumerate(values)])
    return values


async def consume(expected):
    settings = {"group_id": TOPIC, "auto_offset_reset": "earliest", "isolation_level": "read_committed"}
    async with AIOKafkaConsumer(TOPIC, bootstrap_servers=ADDRESS, **settings) as consumer:
        read = [(await consumer.getone()).value for _ in expected]
        await consumer.commit()
    assert sorted(read) == sorted(expected), read


async def main():
    admin = AIOKafkaAdminClient(bootstrap_servers=ADDRESS)
    await admin.start()
    created = await admin.create_topics([NewTopic(TOPIC, 2, 1, topic_configs={"retention.ms": "3600000"})])
    assert created.topic_errors[0][1] == 0, created
    await admin.create_partitions({TOPIC: NewPartitions(3)})
    while len((await admin.describe_topics([TOPIC]))[0]["partitions"]) < 3:
        await asyncio.sleep(0.05)

    for codec in [None, "gzip", "snappy", "lz4", "zstd"]:
        async with AIOKafkaProducer(bootstrap_servers=ADDRESS, compression_type=codec, enable_idempotence=True) as producer:
            # A new member of the same group must resume after the previous codec's records.
            await consume(await send(producer, codec))

    first = TopicPartition(TOPIC, 0)
    async with AIOKafkaProducer(bootstrap_servers=ADDRESS, transactional_id=TOPIC) as producer:
        await producer.begin_transaction()
        await send(producer, "aborted")
        await producer.abort_transaction()
        async with producer.transaction():
            sent = await send(producer, "committed")
            await producer.send_offsets_to_transaction({first: 7}, f"{TOPIC}-input")
    await consume(sent)
    assert (await admin.list_consumer_group_offsets(f"{TOPIC}-input"))[first].offset == 7

    [described] = await admin.describe_configs([ConfigResource(ConfigResourceType.TOPIC, TOPIC, {"retention.ms": None})])
    assert described.resources[0][4][0][1] == "3600000", described
    deleted = await admin.delete_topics([TOPIC])
    assert deleted.topic_error_codes == [(TOPIC, 0)], deleted
    await admin.close()
    print("produce, group consume, admin and transactions passed")


asyncio.run(asyncio.wait_for(main(), 180))
