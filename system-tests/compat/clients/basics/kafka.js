// The basics through KafkaJS: kafka.js ADDRESS TOPIC

const assert = require("node:assert/strict");
const { Kafka, CompressionTypes, ConfigResourceTypes, Partitioners, logLevel } = require("kafkajs");

const [address, topic] = process.argv.slice(2);
const kafka = new Kafka({ brokers: [address], logLevel: logLevel.NOTHING });

async function connected(client) {
  await client.connect();
  return client;
}

function producer(settings) {
  const defaults = { idempotent: true, maxInFlightRequests: 1, createPartitioner: Partitioners.DefaultPartitioner };
  return connected(kafka.producer({ ...defaults, ...settings }));
}

async function send(sender, prefix, compression) {
  const messages = Array.from({ length: 30 }, (_, index) => ({ partition: index % 3, value: `${prefix}-${index}` }));
  await sender.send({ topic, messages, compression });
  return messages.map((message) => message.value);
}

async function consume(expected) {
  const consumer = await connected(kafka.consumer({ groupId: topic, maxWaitTimeInMs: 200 }));
  await consumer.subscribe({ topic, fromBeginning: true });
  const read = [];
  await new Promise((resolve, reject) => {
    const eachMessage = async ({ message }) => {
      if (read.push(message.value.toString()) >= expected.length) resolve();
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  await consumer.disconnect();
  assert.deepEqual(read.sort(), expected.sort());
}

async function main() {
  setTimeout(() => assert.fail("timed out"), 180_000).unref();
  const admin = await connected(kafka.admin());
  const configEntries = [{ name: "retention.ms", value: "3600000" }];
  assert.ok(await admin.createTopics({ topics: [{ topic, numPartitions: 2, configEntries }] }));
  await admin.createPartitions({ topicPartitions: [{ topic, count: 3 }] });
  while ((await admin.fetchTopicMetadata({ topics: [topic] })).topics[0].partitions.length < 3);

  const plain = await producer({});
  for (const codec of ["None", "GZIP"]) {
    // A new member of the same group must resume after the previous codec's records.
    await consume(await send(plain, codec, CompressionTypes[codec]));
  }

  const transactional = await producer({ transactionalId: topic });
  const aborted = await transactional.transaction();
  await send(aborted, "aborted");
  await aborted.abort();
  const committed = await transactional.transaction();
  const sent = await send(committed, "committed");
  const groupId = `${topic}-input`;
  await committed.sendOffsets({ consumerGroupId: groupId, topics: [{ topic, partitions: [{ partition: 0, offset: "7" }] }] });
  await committed.commit();
  await consume(sent);
  assert.equal((await admin.fetchOffsets({ groupId }))[0].partitions[0].offset, "7");

  const resources = [{ type: ConfigResourceTypes.TOPIC, name: topic, configNames: ["retention.ms"] }];
  assert.equal((await admin.describeConfigs({ resources })).resources[0].configEntries[0].configValue, "3600000");
  await admin.deleteTopics({ topics: [topic] });
  await Promise.all([plain, transactional, admin].map((client) => client.disconnect()));
  console.log("produce, group consume, admin and transactions passed");
}

main();
