"""etcd, kube-apiserver and kube-controller-manager on loopback, and a client of the API."""

import json
import secrets
import ssl
import subprocess
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from waiting import eventually

Object = dict[str, Any]

SERVER = "https://127.0.0.1:6443"
ETCD = "http://127.0.0.1:2379"
CONTROLLERS = "statefulset,disruption,endpointslice,serviceaccount,garbagecollector,pvc-protection"


class ApiError(Exception):
    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"{status}: {message}")
        self.status = status


class ControlPlane:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.kubeconfig = directory / "kubeconfig"
        self._token = secrets.token_hex(16)
        self._processes: list[subprocess.Popen[bytes]] = []

        certificate = directory / "server.crt"
        key = directory / "server.key"
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=kubernetes"]
            + ["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate],
            check=True,
            capture_output=True,
        )
        self._tls = ssl.create_default_context(cafile=certificate)
        (directory / "tokens").write_text(f"{self._token},admin,admin,system:masters\n")
        self._write_kubeconfig(certificate)

        self._start(
            "etcd",
            f"--data-dir={directory}/etcd",
            f"--listen-client-urls={ETCD}",
            f"--advertise-client-urls={ETCD}",
            "--listen-peer-urls=http://127.0.0.1:2380",
        )
        self._start(
            "kube-apiserver",
            f"--etcd-servers={ETCD}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            f"--tls-cert-file={certificate}",
            f"--tls-private-key-file={key}",
            f"--token-auth-file={directory}/tokens",
            "--authorization-mode=RBAC",
            f"--service-account-issuer={SERVER}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-cluster-ip-range=10.96.0.0/16",
        )
        eventually("the API server is ready", self._is_ready)
        self._start(
            "kube-controller-manager",
            f"--kubeconfig={self.kubeconfig}",
            f"--controllers={CONTROLLERS}",
            "--secure-port=0",
            "--leader-elect=false",
        )

    def stop(self) -> None:
        for process in reversed(self._processes):
            process.kill()
            process.wait()

    def request(self, method: str, path: str, body: Object | None = None) -> Any:
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": content_type}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(SERVER + path, data, headers, method=method)
        try:
            with urllib.request.urlopen(request, context=self._tls, timeout=60) as response:
                return json.load(response) if "json" in response.headers["Content-Type"] else response.read()
        except urllib.error.HTTPError as error:
            raise ApiError(error.code, error.read().decode()) from None

    def find(self, path: str) -> Any:
        """Returns None for an object that does not exist."""
        try:
            return self.request("GET", path)
        except ApiError as error:
            if error.status == 404:
                return None
            raise

    def _write_kubeconfig(self, certificate: Path) -> None:
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": str(certificate)}}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.kubeconfig.touch(mode=0o600)
        self.kubeconfig.write_text(json.dumps(config))

    def _start(self, *command: str) -> None:
        with open(self.directory / f"{command[0]}.log", "wb") as log:
            self._processes.append(subprocess.Popen(command, stdout=log, stderr=log))

    def _is_ready(self) -> bool:
        for process in self._processes:
            assert process.poll() is None, (self.directory / f"{process.args[0]}.log").read_text()[-3000:]
        try:
            return self.request("GET", "/readyz") == b"ok"
        except (OSError, ApiError):
            return False
