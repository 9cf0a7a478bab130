import itertools
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from control_plane import ControlPlane, Object
from node import Node
from release import Release
from waiting import eventually

NAMESPACES = (f"test-{number}" for number in itertools.count())


def define_resource(api: ControlPlane, plural: str, resource: Object) -> None:
    group = "monitoring.coreos.com"
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": resource["spec"]}}}
    spec = {
        "group": group,
        "scope": "Namespaced",
        "names": {"plural": plural, "kind": resource["kind"]},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    definition = {"metadata": {"name": f"{plural}.{group}"}, "spec": spec}
    api.request("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    eventually(f"{plural} are served", lambda: api.find(f"/apis/{group}/v1/{plural}"))


@pytest.fixture(scope="session")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    api = ControlPlane(tmp_path_factory.mktemp("control-plane"))
    for plural, resource in yaml.safe_load(Path(__file__).with_name("monitoring-resources.yaml").read_text()).items():
        define_resource(api, plural, resource)
    yield api
    api.stop()


@pytest.fixture
def release(api: ControlPlane) -> Release:
    return Release(api, next(NAMESPACES))


@pytest.fixture
def node(release: Release, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    node = Node(release, tmp_path_factory.mktemp("node"))
    yield node
    node.stop()
