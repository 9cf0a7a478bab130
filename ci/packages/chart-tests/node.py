"""Takes the place of the scheduler, the kubelet and the cluster's DNS for one namespace. It restarts no container."""

import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from control_plane import Object
from pod import Pod
from release import Release
from volumes import Volumes
from waiting import eventually

# The pods share this file by a bind mount, so it is overwritten in place and keeps its size.
HOSTS_BYTES = 4096


class Node:
    def __init__(self, release: Release, directory: Path) -> None:
        self.release = release
        self.volumes = Volumes(release, directory)
        self.pods: dict[str, Pod] = {}
        # The name and the exit code of each pod that was deleted, in order.
        self.deleted: list[tuple[str, int | None]] = []
        # The most pods that were not serving at one time, since a test last set it to 0.
        self.most_unavailable = 0
        self._directory = directory
        self._stopping = threading.Event()
        release.api.request("POST", "/api/v1/nodes", {"metadata": {"name": release.namespace}})
        self._loop = ThreadPoolExecutor(1).submit(self._run)

    def pod(self, index: int) -> Pod:
        return self.pods[f"{self.release.name}-kafka-{index}"]

    def wait_for_rollout(self) -> None:
        def is_rolled_out() -> bool:
            if self._loop.done():
                self._loop.result()
            assert not [pod.name for pod in list(self.pods.values()) if pod.exit_code()], "a container has failed"
            return self.release.is_rolled_out()

        eventually("all pods are updated and ready", is_rolled_out)

    def stop(self) -> None:
        self._stopping.set()
        try:
            self._loop.result()
        finally:
            for pod in self.pods.values():
                pod.remove()
            self.volumes.release_all()
            # pytest shows this output only for a failed test.
            for log in sorted(self._directory.glob("*.log")):
                print(f"==> {log.name}", *log.read_text().splitlines()[-25:], sep="\n")

    def _run(self) -> None:
        while not self._stopping.wait(0.5):
            serving = [self._reconcile(pod) for pod in self.release.pods().values()]
            self.most_unavailable = max(self.most_unavailable, serving.count(False))
            self._publish_names()

    def _reconcile(self, wanted: Object) -> bool:
        """Returns whether the pod serves."""
        api = self.release.api
        name = wanted["metadata"]["name"]
        path = self.release.path(f"pods/{name}")
        if "nodeName" not in wanted["spec"]:
            api.request(
                "POST", f"{path}/binding", {"metadata": {"name": name}, "target": {"name": self.release.namespace}}
            )
            self.pods[name] = Pod(self.release, wanted, self.volumes, self._directory)
        pod = self.pods[name]

        is_deleted = "deletionTimestamp" in wanted["metadata"]
        if is_deleted and pod.exit_code() is not None:
            self.deleted.append((name, pod.exit_code()))
            self.pods.pop(name).remove()
            api.request("DELETE", path, {"gracePeriodSeconds": 0})
            return False
        if is_deleted:
            pod.terminate()
        elif pod.exit_code() is None:
            pod.refresh_volumes()
            pod.liveness.run_if_due()
            assert not pod.liveness.has_failed(), f"a kubelet would restart {name}"

        pod.readiness.run_if_due()
        is_ready = pod.is_ready()
        conditions = [
            {"type": "Ready", "status": str(is_ready), "lastTransitionTime": wanted["metadata"]["creationTimestamp"]}
        ]
        if [it["status"] for it in wanted["status"].get("conditions", []) if it["type"] == "Ready"] != [str(is_ready)]:
            status = {
                "phase": "Running",
                "podIP": pod.address,
                "podIPs": [{"ip": pod.address}],
                "conditions": conditions,
            }
            api.request("PATCH", f"{path}/status", {"status": status})
        return is_ready and not is_deleted

    def _publish_names(self) -> None:
        """Lists the endpoints that Kubernetes calls ready. A service's name stands for them, in place of its cluster IP."""
        lines = ["127.0.0.1 localhost"]
        for endpoints in self.release.get("endpointslices")["items"]:
            service = f"{endpoints['metadata']['labels']['kubernetes.io/service-name']}.{self.release.namespace}.svc.cluster.local"
            for endpoint in endpoints["endpoints"] or []:
                if endpoint["conditions"]["ready"]:
                    name = f"{endpoint['hostname']}.{service}" if "hostname" in endpoint else service
                    lines.append(f"{endpoint['addresses'][0]} {name}")
        with open("/etc/hosts", "r+") as hosts:
            hosts.write("\n".join(lines).ljust(HOSTS_BYTES, "\n"))
