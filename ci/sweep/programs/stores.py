"""The steps of a sweep for key-value stores: stores.py STORE setup|workload|check."""

import os
import sys
from collections.abc import Callable

IS_CORRECT = os.environ["CONFIGURATION"] == "correct"
VALUE = b"v" * 3000

Put = Callable[[bytes], object]
Read = Callable[[], dict[bytes, bytes]]


def open_lmdb() -> tuple[Put, Read]:
    import lmdb

    store = lmdb.open("db", sync=IS_CORRECT, lock=False)

    def put(key: bytes) -> None:
        with store.begin(write=True) as transaction:
            transaction.put(key, VALUE)

    return put, lambda: dict(store.begin().cursor())


def open_leveldb() -> tuple[Put, Read]:
    import plyvel

    store = plyvel.DB("db", create_if_missing=sys.argv[2] == "setup")
    return lambda key: store.put(key, VALUE, sync=True), lambda: dict(store.iterator())


def open_rocksdb() -> tuple[Put, Read]:
    import rocksdict

    store = rocksdict.Rdict("db", rocksdict.Options(raw_mode=True))
    options = rocksdict.WriteOptions()
    options.sync = IS_CORRECT
    return lambda key: store.put(key, VALUE, options), lambda: dict(store.items())


def main(store: str, step: str) -> None:
    put, read = {"lmdb": open_lmdb, "leveldb": open_leveldb, "rocksdb": open_rocksdb}[store]()
    if step == "setup":
        put(b"old")
    elif step == "workload":
        for key in ["a", "b"]:
            put(key.encode())
            print(key)
    else:
        # Without syncs, LMDB is expected to lose the last transactions. It must stay intact.
        acknowledged = [] if store == "lmdb" and not IS_CORRECT else sys.stdin.buffer.read().split()
        found = read()
        assert found.keys() >= {b"old", *acknowledged}, f"the store has {sorted(found)}"
        assert set(found.values()) == {VALUE}, "a value is damaged"


main(*sys.argv[1:])
