"""kcat against a release, from outside its pods."""

import json
import subprocess

from control_plane import Object
from release import Release


class Client:
    def __init__(self, release: Release, *settings: str) -> None:
        """The settings are librdkafka's, as KEY=VALUE."""
        self.bootstrap = f"{release.name}-kafka-bootstrap.{release.namespace}.svc.cluster.local:9092"
        self._options = [word for setting in settings for word in ["-X", setting]]

    def command(self, *arguments: str) -> list[str]:
        return ["kcat", "-b", self.bootstrap, *self._options, *arguments]

    def run(self, *arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(self.command(*arguments), input=text, capture_output=True, text=True, timeout=120)

    def output(self, *arguments: str, text: str = "") -> str:
        result = self.run(*arguments, text=text)
        assert result.returncode == 0, result.stderr
        return result.stdout

    def produce(self, topic: str, records: list[str]) -> None:
        # A service can still name a pod that has stopped. Without -E, kcat then exits, where other clients reconnect.
        self.output("-P", "-E", "-t", topic, "-X", "enable.idempotence=true", text="\n".join(records))

    def consume(self, topic: str) -> list[str]:
        return sorted(self.output("-C", "-t", topic, "-e", "-q").splitlines())

    def metadata(self) -> Object:
        return json.loads(self.output("-L", "-J"))
