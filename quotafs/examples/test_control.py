"""Drives quotafs from pytest through its control socket. Needs `quotafs` in PATH.

    pytest quotafs/examples/test_control.py
"""

import errno
import json
import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest


class Disk:
    """A mounted disk, and a connection to its control socket."""

    def __init__(self, path: Path, connection: socket.socket) -> None:
        self.path = path
        self._lines = connection.makefile("rw", encoding="utf-8")

    def request(self, command: str, **fields: Any) -> Any:
        print(json.dumps({"command": command, **fields}), file=self._lines, flush=True)
        response = json.loads(self._lines.readline())
        if "error" in response:
            raise ValueError(response["error"])
        return response["ok"]


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Disk]:
    backing, path, control = tmp_path / "backing", tmp_path / "disk", tmp_path / "control"
    backing.mkdir()
    path.mkdir()
    subprocess.run(["quotafs", "mount", "--daemon", "--power-loss", "--control", control, backing, path], check=True)
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(control))
        mounted = Disk(path, connection)
        yield mounted
        mounted.request("unmount", force=True)


def test_a_full_disk(disk: Disk) -> None:
    disk.request("set_limits", path="", limits={"bytes": 8192})
    with pytest.raises(OSError) as failure:
        (disk.path / "big").write_bytes(bytes(100_000))
    assert failure.value.errno == errno.ENOSPC
    assert disk.request("limits", path="")["bytes"] == 8192
    assert disk.request("status")["mount"]["free_bytes"] == 0
    assert disk.request("verify")["drifts"] == []


def test_a_failing_sync(disk: Disk) -> None:
    rule = {"name": "broken", "operations": ["fsync"], "path": "log", "effect": {"errno": "EIO"}}
    disk.request("add_fault", rule=rule)
    with open(disk.path / "log", "wb") as log:
        with pytest.raises(OSError):
            os.fsync(log)
        assert [event["path"] for event in disk.request("events", after=0, wait_ms=0)] == ["log"]
        assert disk.request("list_faults")[0]["hits"] == 1
        disk.request("remove_fault", name="broken")
        os.fsync(log)


def test_a_power_loss(disk: Disk) -> None:
    (disk.path / "kept").write_text("data")
    disk.request("sync")
    (disk.path / "lost").write_text("data")
    assert disk.request("crash", survives="nothing", dry_run=False)["names"] == ["lost"]
    assert os.listdir(disk.path) == ["kept"]


def test_a_trace(disk: Disk) -> None:
    disk.request("trace", wait_ms=0)
    (disk.path / "file").write_text("data")
    writes = [call for call in disk.request("trace", wait_ms=0) if call["operation"] == "write"]
    assert [(call["process"], call["path"], call["bytes"]) for call in writes] == [(os.getpid(), "file", 4)]


def test_a_refused_request_changes_nothing(disk: Disk) -> None:
    disk.request("replace_faults", rules=[{"name": "slow", "effect": {"delay_ms": "1ms"}}])
    with pytest.raises(ValueError, match="can never fire"):
        disk.request("replace_faults", rules=[{"name": "never", "effect": "hang", "only": {"for_ms": 0}}])
    assert [status["rule"]["name"] for status in disk.request("list_faults")] == ["slow"]
    disk.request("clear_faults")
    assert disk.request("list_faults") == []
