"""The small cluster that the tests start from."""

import json

from clients import Client
from control_plane import Object
from node import Node
from pod import Pod
from waiting import eventually

VOLUMES = [{"name": "data", "size": "64Mi"}, {"name": "more", "size": "64Mi"}]
CONFIG = {"log.dir.ballast.bytes": 4 << 20, "num.partitions": 6, "offsets.topic.num.partitions": 3}
VALUES = {"volumes": VOLUMES, "config": CONFIG}
MONITORING = {"podMonitor": True, "alerts": True, "strimziNames": True, "dashboard": True}
RECORDS = [f"record-{number:03}" for number in range(100)]


def install(node: Node, values: Object = VALUES) -> Client:
    node.release.apply(values)
    node.wait_for_rollout()
    client = Client(node.release)
    eventually("the bootstrap service has endpoints", lambda: client.run("-L", "-m", "1").returncode == 0)
    client.produce("events", RECORDS)
    node.most_unavailable = 0
    return client


def status(node: Node, index: int = 0) -> Object:
    return json.loads(node.pod(index).execute("plimsoll", "status", "--json"))


def wait_until_healthy(node: Node) -> None:
    eventually("the cluster is healthy", lambda: status(node)["healthy"])


def replace_pod(node: Node, index: int) -> Pod:
    old = node.pod(index)
    node.release.api.request("DELETE", node.release.path(f"pods/{old.name}"))
    return eventually("the pod is replaced", lambda: node.pods.get(old.name) not in [None, old] and node.pod(index))
