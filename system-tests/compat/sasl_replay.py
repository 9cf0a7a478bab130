"""Replays a login for `sasl`: PORT BROKER-PORT. Relays one connection on 127.0.0.1, then sends its requests again."""

import socket
import sys


def frame(stream):
    length = stream.read(4)
    return length + stream.read(int.from_bytes(length, "big"))


def connect():
    return socket.create_connection(("127.0.0.1", int(sys.argv[2])), timeout=60).makefile("rwb")


def send(stream, message):
    stream.write(message)
    stream.flush()


METADATA = b"\x00\x03"
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
print("listening", flush=True)
client, broker, requests = listener.accept()[0].makefile("rwb"), connect(), []
while not requests or requests[-1][4:6] != METADATA:
    requests.append(frame(client))
    send(broker, requests[-1])
    send(client, frame(broker))

broker = connect()
for request in requests:
    send(broker, request)
    if b"Authentication failed" in frame(broker):
        print("the replay was refused", flush=True)
        break
