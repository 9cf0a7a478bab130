"""The steps with which ci/sweep/run sweeps Plimsoll: scenarios.py list | (setup | workload | check) SCENARIO

A workload prints a line for everything that the node has acknowledged. After every fault, the node must start
again without an operator, have all that it acknowledged, and accept new records.
"""

import os
import subprocess
import sys

from kafka import TopicPartition
from kafka.errors import KafkaError

import node
from node import Record

# Four records fill a segment.
RECORD_BYTES = 250_000
RECORDS = 10


def record(number: int, keys: int = 1 << 30) -> Record:
    return str(number % keys).encode(), f"{number:09} ".encode() * (RECORD_BYTES // 10)


def fill(topic: str, keys: int = 1 << 30, **configs: object) -> None:
    node.create(topic, **configs)
    with node.producer(topic) as send:
        for number in range(RECORDS):
            send(record(number, keys))


def numbers(topic: str, keys: int = 1 << 30) -> list[int]:
    """The numbers of a topic's records, which must be intact and in order."""
    records = node.read(topic)
    found = [int(value[:9]) for _, value in records]
    assert records == [record(number, keys) for number in found], f"{topic} has damaged records"
    assert found == sorted(set(found)), f"{topic} has duplicated or reordered records: {found}"
    return found


def expect(topic: str, expected: range | list[int]) -> None:
    missing = sorted(set(expected) - set(numbers(topic)))
    assert not missing, f"{topic} has lost the records {missing}"


def produced(acknowledged: list[str]) -> list[int]:
    return [int(line) for line in acknowledged if line.isdigit()]


class Scenario:
    """By default, a node with the topic `kept`, which is started and shut down."""

    def setup(self) -> None:
        node.format_node()
        with node.running("log.cleaner.enable=false"):
            fill("kept")
            self.prepare()

    def prepare(self) -> None:
        """Adds to the initial state, while the node runs."""

    def workload(self) -> None:
        with node.running():
            self.act()

    def act(self) -> None:
        """Uses the running node."""

    def check(self, acknowledged: list[str]) -> None:
        with node.running():
            expect("kept", range(RECORDS))
            self.verify(acknowledged)
            with node.producer("kept") as send:
                send(record(RECORDS))

    def verify(self, acknowledged: list[str]) -> None:
        """Checks the restarted node."""


class Format(Scenario):
    def setup(self) -> None:
        """The disk is empty."""

    def workload(self) -> None:
        node.format_node()
        print("formatted")

    def check(self, acknowledged: list[str]) -> None:
        if not acknowledged:
            node.format_node("--ignore-formatted")
        with node.running():
            node.create("first")
            with node.producer("first") as send:
                send(record(0))


class Produce(Scenario):
    def act(self) -> None:
        node.create("new")
        print("created")
        with node.producer("new") as send:
            for number in range(RECORDS):
                send(record(number))
                print(number)

    def verify(self, acknowledged: list[str]) -> None:
        if acknowledged:
            expect("new", produced(acknowledged))


class Saturate(Scenario):
    """Fills the disk, and brings the directory back online by deleting a topic."""

    def prepare(self) -> None:
        node.create("new")
        node.create("later")
        for topic in ["old-1", "old-2", "old-3"]:
            fill(topic)

    def act(self) -> None:
        space = os.statvfs(node.DISK)
        used = (space.f_blocks - space.f_bfree) * space.f_frsize
        subprocess.run(["quotafs", "quota", node.DISK, str(used + 4 * RECORD_BYTES)], check=True, stdout=sys.stderr)
        try:
            with node.producer("new", timeout_s=3) as send:
                for number in range(RECORDS):
                    send(record(number))
                    print(number)
            sys.exit("the disk did not fill")
        except KafkaError as error:
            print(f"the disk is full: {error!r}", file=sys.stderr)
        with node.admin() as admin:
            admin.delete_topics(["old-1", "old-2", "old-3"])
        # The record that timed out can still arrive, so this one goes to another topic.
        with node.producer("later") as send:
            send(record(0))
            print("online")

    def verify(self, acknowledged: list[str]) -> None:
        expect("new", produced(acknowledged))
        expect("later", [0] if "online" in acknowledged else [])


class Delete(Scenario):
    def prepare(self) -> None:
        fill("trimmed")
        fill("deleted")

    def act(self) -> None:
        with node.admin() as admin:
            admin.delete_records({TopicPartition("trimmed", 0): 6})
            admin.delete_topics(["deleted"])
            print("deleted")
        logs = node.DISK / "logs"
        files = ["deleted-0*", f"trimmed-0/{0:020}.log*"]
        node.wait_until(lambda: not any(any(logs.glob(pattern)) for pattern in files), "the files are removed")

    def verify(self, acknowledged: list[str]) -> None:
        expect("trimmed", range(6, RECORDS))
        with node.admin() as admin:
            exists = "deleted" in admin.list_topics()
        assert not (exists and acknowledged), "the deleted topic is back"
        if exists:
            expect("deleted", range(RECORDS))


class Compact(Scenario):
    KEYS = 5

    def prepare(self) -> None:
        fill("table", self.KEYS, cleanup_policy="compact", min_cleanable_dirty_ratio=0.01)

    def act(self) -> None:
        node.wait_until(lambda: len(node.read("table")) < RECORDS, "the topic is compacted")

    def verify(self, acknowledged: list[str]) -> None:
        found = numbers("table", self.KEYS)
        assert set(found) >= set(range(RECORDS - self.KEYS, RECORDS)), f"a key has lost its last value: {found}"


class Migrate(Scenario):
    """Exports the metadata for Apache Kafka, and imports it again."""

    def workload(self) -> None:
        for command in ["export", "import"]:
            subprocess.run(["plimsoll", "migrate", command, "-c", node.properties()], check=True, stdout=sys.stderr)


SCENARIOS: dict[str, Scenario] = {
    "format": Format(),
    "start": Scenario(),
    "produce": Produce(),
    "saturate": Saturate(),
    "delete": Delete(),
    "compact": Compact(),
    "migrate": Migrate(),
}

if __name__ == "__main__":
    match sys.argv[1:]:
        case ["list"]:
            print(*SCENARIOS, sep="\n")
        case ["setup", name] if name in SCENARIOS:
            SCENARIOS[name].setup()
        case ["workload", name] if name in SCENARIOS:
            SCENARIOS[name].workload()
        case ["check", name] if name in SCENARIOS:
            SCENARIOS[name].check(sys.stdin.read().splitlines())
        case _:
            sys.exit(f"{__doc__}\nThe scenarios are: {', '.join(SCENARIOS)}")
