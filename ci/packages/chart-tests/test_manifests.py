"""What the API server makes of the chart, with no pod running."""

import re
import shutil
import tomllib

import pod_spec
import pytest
import yaml
from cluster import MONITORING
from control_plane import ApiError
from release import CHART, HelmError
from waiting import eventually

ROOT = CHART.parents[2]
EVERYTHING = {
    "image": {"repository": "images.test:5000/plimsoll", "tag": "1.10", "pullPolicy": "Always", "pullSecrets": ["123"]},
    "replicas": 7,
    "controllers": 5,
    "clusterId": "-0_aaaaaaaaaaaaaaaaaaA",
    "clusterDomain": "k8s.test",
    "volumes": [
        {"name": "0", "size": "1.5Ti", "storageClass": "true"},
        {"name": "no", "size": "500G", "storageClass": ""},
    ],
    "config": {"log.retention.hours": 72},
    "env": [{"name": "KAFKA_MIN_INSYNC_REPLICAS", "value": "3"}],
    "formatOptions": ["--release-version=4.1"],
    "tls": {"secretName": "007", "combinedPem": "tls-combined.pem", "clientAuth": "required"},
    "sasl": {"mechanisms": ["SCRAM-SHA-512"]},
    "terminationGracePeriodSeconds": 86400,
    "updateStrategy": "OnDelete",
    "resources": {"limits": {"memory": 8_000_000_000}},
    "podSecurityContext": {"runAsUser": 1_000_680_000, "fsGroup": None},
    "podAnnotations": {"note": "{{ .Release.Name }}: #\n- yes"},
    "podLabels": {"team": "1e3", "app.kubernetes.io/name": "other"},
    "priorityClassName": "system-cluster-critical",
    "serviceAccountName": "default",
    "nodeSelector": {"disks": "true"},
    "tolerations": [{"key": "kafka", "operator": "Exists"}],
    "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}],
    "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "rack"}]}},
    "monitoring": MONITORING
    | {"labels": {"release": "1", "grafana_dashboard": "yes"}, "manualUrl": "https://manual.test/"},
}


def wait_for_pods(release, count):
    eventually(f"{count} pods are admitted", lambda: len(release.pods()) == count)
    return release.pods()


@pytest.mark.parametrize(
    "values",
    [{}, {"replicas": 1, "controllers": 1}, {"tls": {"secretName": "tls"}, "monitoring": MONITORING}, EVERYTHING],
    ids=["defaults", "one-pod", "tls-and-monitoring", "everything"],
)
def test_the_api_server_accepts_the_manifests_and_their_pods(release, values):
    release.helm("lint", "--strict", CHART, values=values)
    release.apply(values)
    wait_for_pods(release, values.get("replicas", 3))


def test_the_chart_has_the_version_of_the_workspace():
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == version


def test_numbers_stay_whole_and_text_stays_text(release):
    config = {"log.retention.bytes": 1_000_000_000_000, "log.cleaner.min.cleanable.ratio": 0.25, "log.retention.ms": -1}
    config |= {"auto.create.topics.enable": False, "min.insync.replicas": 1, "log.roll.ms": "9223372036854775807"}
    release.apply(EVERYTHING | {"config": config, "formatOptions": ["$(CLUSTER_ID): #"]})
    release.helm("upgrade", release.name, CHART, "--reuse-values")
    pod = wait_for_pods(release, 7)["events-kafka-6"]

    command, variables = pod_spec.process(release, pod)
    assert command[2:] == ["--config=/etc/plimsoll/nodes/6.properties", "--", "$(CLUSTER_ID): #"]
    assert variables["CLUSTER_ID"] == EVERYTHING["clusterId"]
    assert variables["KAFKA_LOG_RETENTION_BYTES"] == "1000000000000"
    assert variables["KAFKA_LOG_CLEANER_MIN_CLEANABLE_RATIO"] == "0.25"
    assert variables["KAFKA_LOG_RETENTION_MS"] == "-1"
    assert variables["KAFKA_LOG_ROLL_MS"] == "9223372036854775807"
    assert variables["KAFKA_AUTO_CREATE_TOPICS_ENABLE"] == "false"
    assert variables["KAFKA_MIN_INSYNC_REPLICAS"] == "3"
    assert variables["KAFKA_CONTROLLED_SHUTDOWN_WAIT_MS"] == "86340000"
    assert pod["metadata"]["annotations"] == EVERYTHING["podAnnotations"]
    assert pod["metadata"]["labels"]["team"] == "1e3"
    assert pod["spec"]["securityContext"]["runAsUser"] == 1_000_680_000
    assert "fsGroup" not in pod["spec"]["securityContext"]
    assert pod["spec"]["containers"][0]["resources"]["limits"] == {"memory": "8G"}


@pytest.mark.parametrize(
    "values, error",
    [
        ({"image": {}}, "image.repository is not set"),
        ({"image": {"repository": "plimsoll", "tag": 1.10}}, "/image/tag.*want string"),
        ({"replicaCount": 4}, "'replicaCount' not allowed"),
        ({"replicas": "three"}, "/replicas.*want integer"),
        ({"replicas": 2}, "replicas is 2, but the first 3 pods are the controllers"),
        ({"controllers": 2}, "/controllers.*one of 1, 3, 5, 7"),
        ({"drained": [1]}, "drained lists broker 1, which replicas keeps"),
        ({"clusterId": "production"}, "/clusterId.*does not match"),
        ({"volumes": []}, "/volumes.*minItems"),
        ({"volumes": [{"name": "data", "size": "100GB"}]}, "/volumes/0/size.*does not match"),
        ({"volumes": [{"name": "data", "size": "1Gi"}] * 2}, "the name data is taken"),
        ({"tls": {"secret": "tls"}}, "'secret' not allowed"),
        ({"tls": {"clientAuth": "required"}}, "need tls.secretName"),
        ({"sasl": {"mechanisms": ["PLAIN"]}}, "need tls.secretName"),
        ({"config": {"ssl.client.auth": "required"}}, "the chart sets ssl.client.auth"),
        ({"config": {"log.dirs": "/tmp"}}, "the chart sets log.dirs"),
        ({"config": {"log": {"retention": {"hours": 1}}}}, "/config/log.*got object"),
        ({"config": {"num.partitions=3": ""}}, "is not a key"),
        ({"config": {"log.roll.ms": 2**63 - 1}}, "log.roll.ms; put it in quotes"),
        ({"env": [{"name": "KAFKA_NODE_ID", "value": "1"}]}, "the chart sets KAFKA_NODE_ID"),
        ({"env": [{"name": "KAFKA_LISTENER_NAME_CLIENT_PLAIN_SASL_JAAS_CONFIG"}]}, "sasl.mechanisms is empty"),
        ({"config": {"listener.name.client.sasl.enabled.mechanisms": "PLAIN"}}, "sasl.mechanisms is empty"),
        ({"terminationGracePeriodSeconds": 30}, "/terminationGracePeriodSeconds.*minimum"),
        ({"monitoring": {"alerts": True}}, "need monitoring.podMonitor"),
        ({"tolerations": [{"keys": "kafka"}]}, "keys"),
    ],
    ids=lambda it: it if isinstance(it, str) else "",
)
def test_bad_values_are_refused_with_their_name(release, values, error):
    with pytest.raises(HelmError, match=error):
        release.apply(values)
    assert release.get("statefulsets")["items"] == []


def test_a_release_name_must_fit_the_names_of_its_pods(release):
    for release.name in ["a" * 47, "1st", "a.b"]:
        with pytest.raises(HelmError, match="at most 46 letters"):
            release.apply({})
    release.name = "a" * 46
    release.apply({})
    wait_for_pods(release, 3)


def test_what_formatting_has_fixed_cannot_change(release):
    cluster_id = "cGxpbXNvbGwtY2hhcnQtMQ"
    release.apply({"clusterId": cluster_id, "replicas": 5})
    identity = release.get("configmaps/events-kafka-identity")["data"]
    for change, error in [
        ({"clusterId": "cGxpbXNvbGwtY2hhcnQtMg"}, "clusterId cannot change"),
        ({"controllers": 5}, "controllers and clusterDomain cannot change"),
        ({"volumes": [{"name": "other", "size": "1Gi"}]}, "the name of the first volume cannot change"),
        ({"replicas": 3, "drained": [4]}, "removes broker 3: run `plimsoll broker drain 3`"),
    ]:
        with pytest.raises(HelmError, match=error):
            release.apply({"replicas": 5} | change)
    with pytest.raises(ApiError, match="immutable"):
        release.api.request("PATCH", release.path("configmaps/events-kafka-identity"), {"data": {"voters": ""}})

    release.apply({"replicas": 5})
    release.helm("uninstall", release.name)
    release.apply({})
    assert release.get("configmaps/events-kafka-identity")["data"] == identity
    assert identity["clusterId"] == cluster_id


def test_rendering_without_a_cluster_gives_each_release_its_own_lasting_id(release):
    first, again, other = (release.helm("template", name, CHART, values={}) for name in ["one", "one", "two"])
    assert first == again
    assert re.search(r"clusterId: \S{22}\n", first)[0] not in other


def test_a_packaged_chart_has_the_rules_and_a_later_version_upgrades_it(release, tmp_path):
    release.apply({"monitoring": MONITORING})
    release.helm("package", CHART, "--version=99.0.0", "--app-version=99.0.0", f"--destination={tmp_path}")
    release.helm(
        "upgrade", release.name, tmp_path / "plimsoll-99.0.0.tgz", values={"monitoring": EVERYTHING["monitoring"]}
    )

    source = ROOT / "ci/packages/prometheus"
    expected = [yaml.safe_load((source / file).read_text())["groups"][0] for file in ["alerts.yml", "strimzi.yml"]]
    installed = release.get("prometheusrules/events-kafka")
    assert installed["metadata"]["labels"]["release"] == "1"
    matcher = re.escape(f'job="plimsoll/{release.namespace}/events"')
    for group, expected_group in zip(installed["spec"]["groups"], expected, strict=True):
        for rule, expected_rule in zip(group["rules"], expected_group["rules"], strict=True):
            assert re.search(matcher, rule["expr"])
            assert re.sub(rf"\{{{matcher}\}}|{matcher}, ", "", rule["expr"]) == expected_rule["expr"]
            assert "alert" not in rule or rule["annotations"]["runbook_url"].startswith(
                "https://manual.test/operating/"
            )
    dashboard = release.get("configmaps/events-kafka-dashboard")
    assert dashboard["data"] == {"plimsoll.json": (source / "dashboard.json").read_text()}
    assert dashboard["metadata"]["labels"]["grafana_dashboard"] == "yes"


def test_a_copy_without_the_linked_rules_is_refused(release, tmp_path):
    copy = shutil.copytree(CHART, tmp_path / "chart", ignore=shutil.ignore_patterns("monitoring"))
    with pytest.raises(HelmError, match="the chart lacks monitoring/"):
        release.helm("template", release.name, copy, values={"monitoring": MONITORING})
