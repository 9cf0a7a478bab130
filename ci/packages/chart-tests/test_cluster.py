"""An operator's procedures on running pods."""

import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import CONFIG, RECORDS, VALUES, VOLUMES, install, replace_pod, status, wait_until_healthy
from control_plane import ApiError
from waiting import eventually


def delete_statefulset_without_its_pods(release):
    release.api.request("DELETE", release.path("statefulsets/events-kafka"), {"propagationPolicy": "Orphan"})
    eventually("the StatefulSet is gone", lambda: not release.get("statefulsets/events-kafka"))


def evict(release, name):
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    release.api.request("POST", release.path(f"pods/{name}/eviction"), eviction)


def produce_until(client, stop):
    acknowledged = []
    while not stop.wait(0.2):
        batch = [f"{len(acknowledged) + number:06}" for number in range(20)]
        client.produce("load", batch)
        acknowledged += batch
    return acknowledged


def test_an_upgrade_restarts_one_pod_at_a_time_and_loses_no_record(node):
    client = install(node)
    cluster_id = status(node)["cluster_id"]
    assert cluster_id == node.release.get("configmaps/events-kafka-identity")["data"]["clusterId"]
    for volume in ["data", "more"]:
        assert list(node.volumes.claim(f"{volume}-events-kafka-1").glob("log/events-*"))

    rack = 'a $(CLUSTER_ID) $$ \\n \\u0041 "é" #{{ x }}: <a>'
    stop = threading.Event()
    load = ThreadPoolExecutor(1).submit(produce_until, client, stop)
    try:
        node.release.apply(VALUES | {"config": CONFIG | {"broker.rack": rack}})
        node.wait_for_rollout()
    finally:
        stop.set()

    assert node.deleted == [(f"events-kafka-{index}", 0) for index in [2, 1, 0]]
    assert node.most_unavailable == 1
    assert load.result() == client.consume("load") != []
    assert client.consume("events") == RECORDS
    wait_until_healthy(node)
    assert status(node)["cluster_id"] == cluster_id
    assert {broker["rack"] for broker in status(node)["brokers"]} == {rack}
    for pod in node.pods.values():
        assert "is not a known key" not in pod.log.read_text()

    budget = "poddisruptionbudgets/events-kafka"
    eventually("the budget allows an eviction", lambda: node.release.get(budget)["status"]["disruptionsAllowed"] == 1)
    evict(node.release, "events-kafka-0")
    with pytest.raises(ApiError, match="disruption budget"):
        evict(node.release, "events-kafka-1")


def test_scaling_adds_and_removes_brokers_but_no_voter_and_restarts_no_pod(node):
    client = install(node)
    node.release.apply(VALUES | {"replicas": 5}, "--wait")
    assert node.release.is_rolled_out()
    assert {broker["name"] for broker in client.metadata()["brokers"]} == {
        f"{node.release.host(it)}:9092" for it in range(5)
    }
    assert [voter["id"] for voter in status(node, 4)["quorum"]["voters"]] == [0, 1, 2]

    # Broker 4 has got no replica yet.
    node.release.apply(VALUES | {"replicas": 4, "drained": [4]})
    node.wait_for_rollout()
    assert node.deleted == [("events-kafka-4", 0)]
    client.produce("later", RECORDS)
    (topic,) = (topic for topic in client.metadata()["topics"] if topic["topic"] == "later")
    assert 3 in {partition["leader"] for partition in topic["partitions"]}
    assert client.consume("later") == client.consume("events") == RECORDS

    # A pod that the chart does not know, as after `kubectl scale`, has no role.
    node.release.api.request("PATCH", node.release.path("statefulsets/events-kafka/scale"), {"spec": {"replicas": 6}})
    pod = eventually("the pod starts", lambda: node.pods.get("events-kafka-5"))
    assert eventually("it exits", pod.exit_code) == 1
    assert "process.roles" in pod.log.read_text()
    assert not (node.volumes.claim("data-events-kafka-5") / "log/meta.properties").exists()


def test_pods_with_full_disks_stay_ready_and_resume_when_their_volumes_grow(node):
    values = VALUES | {"volumes": VOLUMES[:1]}
    client = install(node, values)
    filler = ("x" * 9999 + "\n") * 8000
    assert client.run("-P", "-t", "filler", "-X", "message.timeout.ms=10000", text=filler).returncode != 0
    # Producers are refused once two disks are full, so another file takes the rest of the third.
    for index in range(3):
        subprocess.run(
            ["dd", "if=/dev/zero", f"of={node.volumes.claim(f'data-events-kafka-{index}')}/other"], capture_output=True
        )

    def saturated():
        return [
            it
            for it in range(3)
            if "saturated" in node.pod(it).execute("plimsoll", "log-dirs", f"--broker={node.release.host(it)}:9092")
        ]

    eventually("all disks are saturated", lambda: saturated() == [0, 1, 2])
    passed = {probe: probe.successes for pod in node.pods.values() for probe in [pod.liveness, pod.readiness]}
    eventually("every probe has passed again", lambda: all(probe.successes > count for probe, count in passed.items()))
    assert node.most_unavailable == 0
    assert client.consume("events") == RECORDS

    restarted = replace_pod(node, 0)
    eventually("the full pod is ready again", restarted.is_ready)
    node.wait_for_rollout()
    assert node.deleted == [("events-kafka-0", 0)]
    assert client.consume("events") == RECORDS

    for index in range(3):
        node.volumes.grow(f"data-events-kafka-{index}", "256Mi")
    wait_until_healthy(node)
    client.produce("events", ["written again"])

    # The claim templates follow without a restart.
    delete_statefulset_without_its_pods(node.release)
    node.release.apply(values | {"volumes": [{"name": "data", "size": "256Mi"}]})
    node.wait_for_rollout()
    assert len(node.deleted) == 1
    assert client.consume("events") == RECORDS + ["written again"]


def test_volumes_are_added_and_lost_ones_replaced(node):
    release = node.release
    client = install(node, VALUES | {"volumes": VOLUMES[:1]})
    release.api.request("DELETE", release.path("persistentvolumeclaims/data-events-kafka-1"))
    replaced = replace_pod(node, 1)
    eventually("the pod with an empty volume is ready", replaced.is_ready)
    assert "formatted /var/lib/kafka/data/log" in replaced.log.read_text()
    wait_until_healthy(node)

    # The StatefulSet controller stops at the first pod that lacks a claim, so it replaces none by itself.
    delete_statefulset_without_its_pods(release)
    release.apply(VALUES)
    for index in range(3):
        eventually("the pod with a further volume is ready", replace_pod(node, index).is_ready)
        wait_until_healthy(node)
    node.wait_for_rollout()
    assert node.most_unavailable == 1
    assert (node.volumes.claim("more-events-kafka-0") / "log/meta.properties").exists()
    wait_until_healthy(node)

    # An empty volume beside a used one is not formatted unasked. This one also held the controller's metadata.
    release.api.request("DELETE", release.path("persistentvolumeclaims/data-events-kafka-0"))
    refusing = replace_pod(node, 0)
    assert eventually("the pod exits", refusing.exit_code) == 1
    assert "--ignore-formatted" in refusing.log.read_text()

    node.deleted.clear()
    release.apply(VALUES | {"updateStrategy": "OnDelete", "formatOptions": ["--ignore-formatted"]})
    eventually("the pod is ready", replace_pod(node, 0).is_ready)
    wait_until_healthy(node)
    release.apply(VALUES)
    node.wait_for_rollout()
    assert [name for name, _ in node.deleted] == ["events-kafka-0"] * 2
    assert client.consume("events") == RECORDS


def test_one_pod_serves_a_group_and_keeps_its_records_over_a_reinstallation(node):
    values = VALUES | {"replicas": 1, "controllers": 1}
    install(node, values)
    node.release.helm("uninstall", node.release.name)
    eventually("the pod is gone", lambda: not node.release.pods())

    client = install(node, values)
    consumed = client.output("-G", "readers", "-X", "auto.offset.reset=earliest", "-c", "200", "-q", "events")
    assert sorted(consumed.split()) == sorted(RECORDS * 2)
