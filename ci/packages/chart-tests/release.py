"""A release of the chart, in a namespace of its own."""

import json
import os
import subprocess
from pathlib import Path

from control_plane import ControlPlane, Object
from waiting import eventually

CHART = Path(__file__).parents[1] / "chart"
GROUPS = {
    "statefulsets": "apis/apps/v1",
    "poddisruptionbudgets": "apis/policy/v1",
    "endpointslices": "apis/discovery.k8s.io/v1",
    "podmonitors": "apis/monitoring.coreos.com/v1",
    "prometheusrules": "apis/monitoring.coreos.com/v1",
}


class HelmError(Exception):
    pass


class Release:
    def __init__(self, api: ControlPlane, namespace: str, name: str = "events") -> None:
        self.api = api
        self.namespace = namespace
        self.name = name
        # The API server then refuses a pod that could run as root or gain privileges.
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        api.request("POST", "/api/v1/namespaces", {"metadata": {"name": namespace, "labels": labels}})
        eventually("the namespace has its service account", lambda: self.get("serviceaccounts/default"))

    def helm(self, *arguments: str | Path, values: Object | None = None) -> str:
        command = ["helm", f"--kubeconfig={self.api.kubeconfig}", f"--namespace={self.namespace}", *arguments]
        if values is not None:
            command.append("--values=-")
        text = json.dumps({"image": {"repository": "plimsoll"}} | (values or {}))
        variables = {"PATH": os.environ["PATH"], "HOME": str(self.api.directory)}
        result = subprocess.run(command, input=text, env=variables, capture_output=True, text=True, timeout=300)
        if result.returncode != 0:
            raise HelmError(result.stdout + result.stderr)
        return result.stdout

    def apply(self, values: Object, *options: str) -> None:
        self.helm("upgrade", "--install", self.name, CHART, *options, values=values)

    def path(self, resource: str) -> str:
        """Takes a kind's plural, optionally with a slash and a name."""
        group = GROUPS.get(resource.split("/")[0], "api/v1")
        return f"/{group}/namespaces/{self.namespace}/{resource}"

    def get(self, resource: str) -> Object:
        return self.api.find(self.path(resource))

    def pods(self) -> dict[str, Object]:
        return {pod["metadata"]["name"]: pod for pod in self.get("pods")["items"]}

    def host(self, index: int) -> str:
        return f"{self.name}-kafka-{index}.{self.name}-kafka-brokers.{self.namespace}.svc.cluster.local"

    def is_rolled_out(self) -> bool:
        found = self.get(f"statefulsets/{self.name}-kafka")
        status = found["status"]
        counts = {status.get(count) for count in ["replicas", "readyReplicas", "updatedReplicas"]}
        return status.get("observedGeneration") == found["metadata"]["generation"] and counts == {
            found["spec"]["replicas"]
        }
