"""Writes a transactional batch that no coordinator knows: hanging_transaction.py HOST PORT TOPIC.

The broker must have transaction.partition.verification.enable=false.
"""

import socket
import struct
import sys
import time

PRODUCER_ID = 4242
TRANSACTIONAL = 0x10


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def string(text):
    return struct.pack(">h", len(text)) + text.encode()


def sized(data):
    return struct.pack(">i", len(data)) + data


host, port, topic = sys.argv[1:]
now_ms = int(time.time() * 1000)
record = b"\x14\0\0\0\x01\x08lost\0"
content = struct.pack(">hiqqqhii", TRANSACTIONAL, 0, now_ms, now_ms, PRODUCER_ID, 0, 0, 1) + record
batch = struct.pack(">q", 0) + sized(struct.pack(">ibI", -1, 2, crc32c(content)) + content)
header = struct.pack(">hhi", 0, 3, 1) + string("test")
body = string("lost") + struct.pack(">hii", -1, 30000, 1) + string(topic) + struct.pack(">ii", 1, 0) + sized(batch)
with socket.create_connection((host, int(port)), 60) as connection:
    connection.sendall(sized(header + body))
    stream = connection.makefile("rb")
    response = stream.read(int.from_bytes(stream.read(4), "big"))
print("error code", struct.unpack_from(">h", response, 18 + len(topic))[0])
