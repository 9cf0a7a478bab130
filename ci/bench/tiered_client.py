"""The measurements of ci/bench/tiered-storage, with a consumer that only receives the bytes."""

import socket
import statistics
import struct
import subprocess
import sys
import time
from pathlib import Path

MIB = 1 << 20
FETCH, VERSION = 1, 4
# In a response for the topic "t": where the partition's error code and its records begin.
ERROR_AT, RECORDS_AT = 23, 49


class Consumer:
    """Fetches partition 0 of the topic "t", 1 MiB at a time as Kafka's clients do by default."""

    def __init__(self, address: str) -> None:
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.buffer = memoryview(bytearray(4 * MIB))
        self.offset, self.end = 0, -1

    def receive(self, size: int) -> memoryview:
        if self.socket.recv_into(self.buffer[:size], size, socket.MSG_WAITALL) != size:
            raise ConnectionError("the broker closed the connection")
        return self.buffer[:size]

    def fetch(self) -> int:
        """Returns the size of the records received."""
        request = struct.pack(">hhihiiiib", FETCH, VERSION, 0, 0, -1, 500, 1, 50 * MIB, 0)
        request += struct.pack(">ih1siiqi", 1, 1, b"t", 1, 0, self.offset, MIB)
        self.socket.sendall(struct.pack(">i", len(request)) + request)
        response = self.receive(int.from_bytes(self.receive(4), "big"))
        error, self.end = struct.unpack_from(">hq", response, ERROR_AT)
        if error:
            raise ConnectionError(f"the fetch failed with error {error}")
        position = RECORDS_AT
        while position < len(response):
            base, length, _, _, _, _, last = struct.unpack_from(">qiibIhi", response, position)
            self.offset, position = base + last + 1, position + 12 + length
        return position - RECORDS_AT


def memory_mib(pid: str, field: str) -> float:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(field)) / 1024


def consume(address: str) -> float:
    consumer, began = Consumer(address), time.monotonic()
    size = consumer.fetch()
    while consumer.offset < consumer.end:
        size += consumer.fetch()
    return size / MIB / (time.monotonic() - began)


def catch_up(address: str, pid: str, rounds: str, *curl: str) -> None:
    idle, fetched, downloaded = memory_mib(pid, "VmRSS"), [], []
    for _ in range(int(rounds)):
        downloaded.append(float(subprocess.check_output([*curl, "-o", "/dev/null", "-w", "%{speed_download}"])) / MIB)
        fetched.append(consume(address))
    plain, remote = statistics.median(downloaded), statistics.median(fetched)
    print(f"plain download {plain:.0f} MiB/s, remote fetch {remote:.0f} MiB/s, ratio {remote / plain:.2f}")
    print(f"peak memory of the broker above idle: {memory_mib(pid, 'VmHWM') - idle:.0f} MiB")


def split(directory: str) -> None:
    """Replaces the manifests after the first by one name for each offset. Start-up reads only the names."""
    for manifest in sorted(Path(directory).iterdir())[1:]:
        end, base, epoch, latest = manifest.name.split("_")[:4]
        manifest.unlink()
        for offset in range(int(base), int(end)):
            manifest.with_name(f"{offset + 1:020}_{offset:020}_{epoch}_{latest}_80_0_{offset:032x}").touch()


def first_record(address: str, pid: str, directory: str) -> None:
    began, size = time.monotonic(), 0
    while not size:
        try:
            size = Consumer(address).fetch()
        except ConnectionError:
            if time.monotonic() > began + 120:
                raise
            time.sleep(0.002)
    took, segments = time.monotonic() - began, len(list(Path(directory).iterdir()))
    print(f"{segments} segments: first remote record after {took:.2f} s, {memory_mib(pid, 'VmRSS'):.0f} MiB resident")


if __name__ == "__main__":
    {"catch-up": catch_up, "split": split, "first-record": first_record}[sys.argv[1]](*sys.argv[2:])
