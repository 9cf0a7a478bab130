"""The steps of a sweep for persist-queue's file queue: file_queue.py setup|workload|check."""

import os
import sys

from persistqueue import Queue

ITEMS = ["old", "a", "b"]


class SyncedQueue(Queue):
    """Syncs the items and the new index before the index replaces the old one."""

    def _saveinfo(self) -> None:
        os.fsync(self.headf.fileno())
        descriptor, path = self._gettempfile()
        with os.fdopen(descriptor, "wb") as index:
            self.serializer.dump(self.info, index)
            index.flush()
            os.fsync(descriptor)
        os.replace(path, self._infopath())


def main(step: str) -> None:
    os.makedirs("queue", exist_ok=True)
    kind = SyncedQueue if os.environ["CONFIGURATION"] == "correct" else Queue
    queue = kind("queue", tempdir="queue")
    if step == "setup":
        queue.put(ITEMS[0])
    elif step == "workload":
        for item in ITEMS[1:]:
            queue.put(item)
    else:
        found = [queue.get_nowait() for _ in range(queue.qsize())]
        assert found and found == ITEMS[: len(found)], f"the queue has {found}"


main(*sys.argv[1:])
