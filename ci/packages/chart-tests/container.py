"""Becomes a container's process. It starts as root in new namespaces, and reads a description from standard input."""

import json
import os
import subprocess
import sys
from pathlib import Path


def mount(*arguments: str | Path) -> None:
    subprocess.run(["mount", *arguments], check=True)


def main() -> None:
    spec = json.load(sys.stdin)
    root = Path(spec["root"])
    subprocess.run(["hostname", spec["hostname"]], check=True)

    mount("--bind", spec["image"], root)
    for source, target, is_read_only in spec["mounts"]:
        point = root / target.lstrip("/")
        if Path(source).is_dir():
            point.mkdir(parents=True, exist_ok=True)
        else:
            point.parent.mkdir(exist_ok=True)
            point.touch()
        mount("--bind", "-o", "ro" if is_read_only else "rw", source, point)
    (root / "proc").mkdir(exist_ok=True)
    mount("-t", "proc", "proc", root / "proc")
    if spec["isReadOnly"]:
        mount("-o", "remount,bind,ro", root)

    # Python could no longer load the module that os.execvpe imports.
    program = f"{spec['variables']['PATH']}/{spec['command'][0]}"
    os.chroot(root)
    os.chdir("/")
    os.setgroups(spec["groups"])
    os.setgid(spec["group"])
    os.setuid(spec["user"])
    os.execve(program, spec["command"], spec["variables"])


if __name__ == "__main__":
    main()
