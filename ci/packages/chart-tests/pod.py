"""One running pod: a network namespace with a new address, and a process in the image's files."""

import itertools
import json
import os
import signal
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

import pod_spec
from control_plane import Object
from release import Release
from volumes import Volumes

IMAGE = Path(os.environ["CHART_TEST_DIRECTORY"]) / "image/root"
NUMBERS = itertools.count(2)


class Probe:
    """Counts an HTTP probe's failures at its own period."""

    def __init__(self, container: Object, kind: str, address: str) -> None:
        self._spec = container[kind]
        request = self._spec["httpGet"]
        (port,) = (port["containerPort"] for port in container["ports"] if port["name"] == request["port"])
        self._url = f"http://{address}:{port}{request['path']}"
        self._due = 0.0
        self._failures = 0
        self.successes = 0

    def run_if_due(self) -> None:
        if time.monotonic() < self._due:
            return
        self._due = time.monotonic() + self._spec["periodSeconds"]
        try:
            urllib.request.urlopen(self._url, timeout=self._spec["timeoutSeconds"]).close()
        except OSError:
            self._failures += 1
        else:
            self._failures = 0
            self.successes += 1

    def has_failed(self) -> bool:
        return self._failures >= self._spec["failureThreshold"]


class Pod:
    def __init__(self, release: Release, pod: Object, volumes: Volumes, directory: Path) -> None:
        number = next(NUMBERS)
        self.name: str = pod["metadata"]["name"]
        self.address = f"10.244.0.{number}"
        self.log = directory / f"{self.name}.{number}.log"
        self._spec = pod["spec"]
        self._volumes = volumes
        self._link = f"pod{number}"
        self._network = directory / f"{self._link}.network"
        self._kill_at: float | None = None
        (container,) = self._spec["containers"]
        self.liveness = Probe(container, "livenessProbe", self.address)
        self.readiness = Probe(container, "readinessProbe", self.address)

        self._connect()
        paths = self.refresh_volumes()
        mounts = [
            (str(paths[it["name"]]), it["mountPath"], it.get("readOnly", False)) for it in container["volumeMounts"]
        ]
        command, variables = pod_spec.process(release, pod)
        security = self._spec["securityContext"]
        (directory / "root").mkdir(exist_ok=True)
        self._description = {
            "image": str(IMAGE),
            "root": str(directory / "root"),
            "isReadOnly": container["securityContext"]["readOnlyRootFilesystem"],
            "hostname": self._spec["hostname"],
            "mounts": mounts + [(path, path, False) for path in ["/etc/hosts", "/dev/null", "/dev/urandom"]],
            "user": security["runAsUser"],
            "group": security["runAsGroup"],
            "groups": [security["fsGroup"]],
            "variables": variables,
        }
        self.log.with_suffix(".json").write_text(json.dumps(self._description | {"command": command}))
        with open(self.log.with_suffix(".json"), "rb") as description, open(self.log, "wb") as log:
            self._process = subprocess.Popen(self._runner(), stdin=description, stdout=log, stderr=log)

    def refresh_volumes(self) -> dict[str, Path]:
        group = self._spec["securityContext"]["fsGroup"]
        return {volume["name"]: self._volumes.prepare(volume, group) for volume in self._spec["volumes"]}

    def execute(self, *command: str) -> str:
        """Runs a further command with the container's files, user and network, as `kubectl exec` does."""
        description = json.dumps(self._description | {"command": command})
        result = subprocess.run(self._runner(), input=description, capture_output=True, text=True, timeout=120)
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    def exit_code(self) -> int | None:
        return self._process.poll()

    def is_ready(self) -> bool:
        return self.exit_code() is None and self.readiness.successes > 0 and not self.readiness.has_failed()

    def terminate(self) -> None:
        """Sends SIGTERM at the first call, and kills the container when its grace period has passed."""
        if self._kill_at is None:
            runner = self._process.pid
            for child in Path(f"/proc/{runner}/task/{runner}/children").read_text().split():
                os.kill(int(child), signal.SIGTERM)
            self._kill_at = time.monotonic() + self._spec["terminationGracePeriodSeconds"]
        elif time.monotonic() > self._kill_at:
            self._process.kill()

    def remove(self) -> None:
        self._process.kill()
        self._process.wait()
        subprocess.run(["ip", "link", "delete", self._link], check=True)
        subprocess.run(["umount", self._network], check=True)

    def _runner(self) -> list[str]:
        namespaces = ["nsenter", f"--net={self._network}", "unshare", "--mount", "--uts", "--pid", "--kill-child"]
        return namespaces + [sys.executable, str(Path(__file__).with_name("container.py"))]

    def _connect(self) -> None:
        self._network.touch()
        subprocess.run(["unshare", f"--net={self._network}", "true"], check=True)
        outside = f"link add name {self._link} up master pods type veth peer name eth0 netns {self._network}\n"
        subprocess.run(["ip", "-batch", "-"], input=outside, text=True, check=True)
        inside = f"link set lo up\naddress add {self.address}/16 dev eth0\nlink set eth0 up\n"
        subprocess.run(["nsenter", f"--net={self._network}", "ip", "-batch", "-"], input=inside, text=True, check=True)
