"""Groups and transactions through kafka-python, which shares no code with the other clients: groups.py ADDRESS"""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

from kafka import KafkaConsumer, KafkaProducer
from kafka.admin import KafkaAdminClient
from kafka.consumer.subscription_state import ConsumerRebalanceListener
from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor
from kafka.structs import OffsetAndMetadata

PARTITIONS = 6
RECORDS = 3000
ADDRESS = sys.argv[1]


class Member(ConsumerRebalanceListener):
    """A consumer that tracks its assigned and revoked partitions."""

    def __init__(self, topic, **settings):
        self.read, self.taken, self.changes = [], set(), 0
        self.consumer = KafkaConsumer(
            bootstrap_servers=ADDRESS, group_id=topic, auto_offset_reset="earliest", max_poll_records=100, **settings
        )
        self.consumer.subscribe([topic], listener=self)

    def on_partitions_assigned(self, assigned):
        self.changes += 1

    def on_partitions_revoked(self, revoked):
        self.changes += 1
        self.taken |= set(revoked)

    def poll(self):
        for records in self.consumer.poll(timeout_ms=500).values():
            self.read += [record.value for record in records]

    def partitions(self):
        return self.consumer.assignment()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.consumer.close()


def until(what, condition, *members):
    """Polls each member in its own thread: kafka-python discards a join that completes outside poll() and rejoins."""
    end = time.monotonic() + 60

    def poll(member):
        while not condition():
            assert time.monotonic() < end, f"timed out waiting until {what}"
            member.poll()

    with ThreadPoolExecutor(len(members)) as threads:
        list(threads.map(poll, members))


def half_each(*members):
    return all(len(member.partitions()) == PARTITIONS // 2 for member in members)


def create(topic):
    admin = KafkaAdminClient(bootstrap_servers=ADDRESS)
    if topic not in admin.list_topics():
        admin.create_topics({topic: {"num_partitions": PARTITIONS}}, wait_for_metadata=True)
    admin.close()


def fill(topic):
    """Writes records to a topic, which is created if necessary."""
    create(topic)
    producer = KafkaProducer(bootstrap_servers=ADDRESS)
    for record in range(RECORDS):
        producer.send(topic, b"record %d" % record, partition=record % PARTITIONS)
    producer.flush()
    producer.close()


def rebalance(topic, given, **settings):
    """A second member joins, gets half of the partitions, and leaves. The join revokes `given` from the first."""
    fill(topic)
    with Member(topic, **settings) as first:
        until("one member has all", lambda: len(first.partitions()) == PARTITIONS, first)
        with Member(topic, **settings) as second:
            until("two members have half each", lambda: half_each(first, second), first, second)
            assert len(first.taken) == given, f"{first.taken} were taken, not {given} partitions"
            fill(topic)
            until("both read", lambda: second.read, first, second)
        until("the rest is read", lambda: len(first.read + second.read) >= 2 * RECORDS, first)
        assert len(first.partitions()) == PARTITIONS, first.partitions()
        assert len(first.read + second.read) == 2 * RECORDS, "records were read twice"


def static_member(topic):
    """A static member that restarts keeps its partitions, without a rebalance."""
    fill(topic)
    with Member(topic, group_instance_id="other") as other:
        with Member(topic, group_instance_id="first") as first:
            until("two members have half each", lambda: half_each(first, other), first, other)
            before = first.partitions()
        changes = other.changes
        with Member(topic, group_instance_id="first") as again:
            until("it is back", lambda: again.partitions() == before, again, other)
            assert other.changes == changes, "the other member was disturbed"


def transactions(topic):
    """Records are read, written elsewhere and committed in transactions, every other one of which is aborted first."""
    copy = f"{topic}-copy"
    fill(topic)
    create(copy)
    reading = {"enable_auto_commit": False, "isolation_level": "read_committed"}
    producer = KafkaProducer(bootstrap_servers=ADDRESS, transactional_id=topic)
    producer.init_transactions()
    with Member(topic, **reading) as source:
        consumer, done, commits = source.consumer, 0, False
        while done < RECORDS:
            until("more to copy", lambda: source.read, source)
            producer.begin_transaction()
            for value in source.read:
                producer.send(copy, value)
            offsets = {partition: OffsetAndMetadata(consumer.position(partition), "", -1) for partition in source.partitions()}
            producer.send_offsets_to_transaction(offsets, consumer.group_metadata())
            if commits:
                producer.commit_transaction()
                done += len(source.read)
            else:
                producer.abort_transaction()
                for partition in source.partitions():
                    consumer.seek(partition, consumer.committed(partition) or 0)
            source.read, commits = [], not commits
    producer.close()
    with Member(copy, **reading) as reader:
        until("the copy is read", lambda: len(reader.read) >= RECORDS, reader)
        assert len(reader.read) == len(set(reader.read)) == RECORDS, "the copy has records twice"


for name, case in {
    "python-eager": lambda topic: rebalance(topic, PARTITIONS),
    "python-cooperative": lambda topic: rebalance(
        topic, PARTITIONS // 2, partition_assignment_strategy=[CooperativeStickyAssignor]
    ),
    "python-static": static_member,
    "python-transactions": transactions,
}.items():
    case(name)
    print("ok ", name, flush=True)
