"""Runs each check of the suite's integration_test.py as a test. As a script, it would stop at the first failure.

The checks share one topic, and the consumers read what the producers wrote, so their order is the script's.
Those of Avro are left out, because they need a Schema Registry.
"""

import os
import subprocess

import confluent_kafka
import pytest
from tests.integration import integration_test as script

script.bootstrap_servers = os.environ["BROKERS"]
script.topic = "test-topic"


@pytest.mark.parametrize(
    "check",
    [
        "producer",
        "producer_performance",
        "consumer",
        "batch_consumer",
        "consumer_performance",
        "batch_consumer_performance",
        "stats_cb",
    ],
)
def test_verify(check):
    getattr(script, f"verify_{check}")()


class ConsumerOfVersion1(confluent_kafka.Consumer):
    """The admin check commits end-of-partition events, which current versions of the client refuse."""

    def commit(self, message, **options):
        return None if message.error() else super().commit(message, **options)


def test_verify_admin(monkeypatch):
    monkeypatch.setattr(confluent_kafka, "Consumer", ConsumerOfVersion1)

    script.verify_admin()


def test_verify_throttle_cb():
    quota = ["--alter", "--client", "throttled_client", "--add-config", "producer_byte_rate=1024"]
    java = ["java", "-cp", os.environ["KAFKA_LIBS"] + "/*", "org.apache.kafka.tools.ConfigCommand"]
    subprocess.run([*java, "--bootstrap-server", script.bootstrap_servers, *quota], check=True)

    script.verify_throttle_cb()
