"""A Plimsoll node on the disk of a sweep, and clients for it."""

import os
import random
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from kafka import KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import KafkaAdminClient

CLUSTER_ID = "c3dlZXAtcGxpbXNvbGwtMQ"
DISK = Path(os.environ.get("QUOTAFS_DIR", "."))
TIMEOUT_S = 20

Record = tuple[bytes | None, bytes]


def port(name: str) -> int:
    """A free port below the ephemeral range. Each job keeps its own, because the quorum stores its address."""
    path = DISK.with_suffix(f".{name}-port")
    while not path.exists():
        candidate = random.randrange(20000, 29000)
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", candidate)) != 0:
                path.write_text(str(candidate))
    return int(path.read_text())


def address(name: str = "broker") -> str:
    return f"127.0.0.1:{port(name)}"


def properties() -> Path:
    """Writes the node's configuration beside the disk."""
    settings = {
        "process.roles": "broker,controller",
        "node.id": 1,
        "controller.listener.names": "CONTROLLER",
        "listeners": f"PLAINTEXT://{address()},CONTROLLER://{address('controller')}",
        "controller.quorum.bootstrap.servers": address("controller"),
        "log.dirs": DISK / "logs",
        "log.dir.ballast.bytes": 2 << 20,
        "auto.create.topics.enable": "false",
        # A single node only keeps acknowledged records through a power loss if it syncs them.
        "log.flush.interval.messages": 1,
        "log.segment.bytes": 1 << 20,
        "log.segment.delete.delay.ms": 0,
        "log.retention.check.interval.ms": 200,
        "log.cleaner.backoff.ms": 100,
        "broker.heartbeat.interval.ms": 100,
        "broker.session.timeout.ms": 2000,
    }
    path = DISK.with_suffix(".properties")
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return path


def format_node(*options: str) -> None:
    command = ["plimsoll", "format", "-c", properties(), "-t", CLUSTER_ID, "--standalone", *options]
    subprocess.run(command, check=True, stdout=sys.stderr)


@contextmanager
def running(*overrides: str) -> Iterator[None]:
    """Starts the node, and shuts it down at the end. Its log goes to standard error."""
    command = ["plimsoll", "server", properties(), *(f"--override={override}" for override in overrides)]
    node = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    started = threading.Event()

    def copy_log() -> None:
        for line in node.stdout or []:
            sys.stderr.write(line)
            if " started " in line:
                started.set()

    log = threading.Thread(target=copy_log)
    log.start()
    try:
        wait_until(lambda: started.is_set() or node.poll() is not None, "the node starts")
        if node.poll() is not None:
            sys.exit(f"the node exited with {node.returncode} at start-up")
        yield
    finally:
        node.terminate()
        # A node that does not shut down runs into the sweep's timeout.
        node.wait()
        log.join()


def wait_until(condition: Callable[[], bool], what: str) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting until {what}")
        time.sleep(0.02)


def admin() -> closing[KafkaAdminClient]:
    return closing(KafkaAdminClient(bootstrap_servers=address(), request_timeout_ms=TIMEOUT_S * 1000))


def create(topic: str, **configs: Any) -> None:
    settings = {key.replace("_", "."): str(value) for key, value in configs.items()}
    with admin() as client:
        options = {"num_partitions": 1, "replication_factor": 1, "configs": settings}
        client.create_topics({topic: options}, wait_for_metadata=True)


@contextmanager
def producer(topic: str, timeout_s: int = TIMEOUT_S) -> Iterator[Callable[[Record], None]]:
    """Yields a function that returns when its record is acknowledged."""
    client = KafkaProducer(bootstrap_servers=address(), acks="all", max_block_ms=TIMEOUT_S * 1000)
    try:
        yield lambda record: client.send(topic, key=record[0], value=record[1], partition=0).get(timeout=timeout_s)
    finally:
        client.close(timeout=0)


def read(topic: str) -> list[Record]:
    """All records of a topic."""
    partition, records = TopicPartition(topic, 0), []
    with closing(KafkaConsumer(bootstrap_servers=address(), auto_offset_reset="earliest", fetch_max_wait_ms=50)) as client:
        client.assign([partition])
        end = client.end_offsets([partition], timeout_ms=TIMEOUT_S * 1000)[partition]

        def has_read_all() -> bool:
            records.extend((record.key, record.value) for record in client.poll(timeout_ms=100).get(partition, []))
            return client.position(partition) >= end

        wait_until(has_read_all, f"{topic} is read up to offset {end}")
    return records
