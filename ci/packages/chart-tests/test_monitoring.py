"""The installed PodMonitor and rules in a real Prometheus, configured as the Prometheus Operator would."""

import json
import subprocess
import urllib.parse
import urllib.request

import pytest
from cluster import MONITORING, VALUES, install, wait_until_healthy
from waiting import eventually

ADDRESS = "127.0.0.1:9090"


def scrape_config(release):
    monitor = release.get("podmonitors/events-kafka")["spec"]
    (endpoint,) = monitor["podMetricsEndpoints"]
    targets = []
    for name, pod in release.pods().items():
        (container,) = pod["spec"]["containers"]
        (port,) = (port["containerPort"] for port in container["ports"] if port["name"] == endpoint["port"])
        if monitor["selector"]["matchLabels"].items() <= pod["metadata"]["labels"].items():
            labels = {
                "namespace": release.namespace,
                "pod": name,
                "container": container["name"],
                "__meta_kubernetes_pod_name": name,
            }
            targets.append({"targets": [f"{pod['status']['podIP']}:{port}"], "labels": labels})
    names = {"targetLabel": "target_label", "sourceLabels": "source_labels"}
    relabelings = [{names.get(key, key): value for key, value in rule.items()} for rule in endpoint["relabelings"]]
    return {
        "job_name": "monitor",
        "metrics_path": endpoint["path"],
        "static_configs": targets,
        "relabel_configs": relabelings,
    }


@pytest.fixture
def prometheus(node, tmp_path):
    install(node, VALUES | {"monitoring": MONITORING})
    wait_until_healthy(node)
    (tmp_path / "rules.yml").write_text(json.dumps(node.release.get("prometheusrules/events-kafka")["spec"]))
    config = {"global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": ["rules.yml"]}
    (tmp_path / "prometheus.yml").write_text(json.dumps(config | {"scrape_configs": [scrape_config(node.release)]}))
    with subprocess.Popen(
        ["prometheus", "--config.file=prometheus.yml", f"--web.listen-address={ADDRESS}"], cwd=tmp_path
    ) as process:
        yield
        process.kill()


def query(expression):
    """Returns None while Prometheus starts."""
    try:
        with urllib.request.urlopen(
            f"http://{ADDRESS}/api/v1/query?query={urllib.parse.quote(expression)}", timeout=30
        ) as response:
            return json.load(response)["data"]["result"]
    except OSError:
        return None


def test_a_healthy_release_raises_no_alert_and_has_strimzis_labels(node, prometheus):
    labels = (
        f'namespace="{node.release.namespace}", strimzi_io_cluster="events", kubernetes_pod_name=~"events-kafka-.*"'
    )
    eventually(
        "all pods are recorded", lambda: query(f"count(kafka_server_replicamanager_leadercount{{{labels}}}) == 3")
    )
    assert query(
        'sum by (strimzi_io_name) (kafka_controller_kafkacontroller_activecontrollercount{strimzi_io_name="events-kafka"}) == 1'
    )
    eventually(
        "the rules have seen every pod for some time",
        lambda: query("count(count_over_time(process_open_fds[1m]) > 3) == 3"),
    )
    assert query("ALERTS") == []

    node.release.api.request("DELETE", node.release.path("pods/events-kafka-2"))
    eventually(
        "the pod's old address is down",
        lambda: query('ALERTS{alertname="PlimsollNodeDown", instance="events-kafka-2"}'),
    )
