"""A fenced store in MongoDB. Each document remembers the highest token that has read or written it.

To test your own store, call it in read and write, and connect it to `self.setup.store_address()`.
fencepost_worker/store.py documents these methods.
"""

from __future__ import annotations

import socket
import struct
from typing import Any, BinaryIO

from fencepost_worker import Held, NoEffect, Rejected, Store, run

# A failover must not roll back a fence that was raised.
DURABLE = {"writeConcern": {"w": "majority"}}


class FencedStore(Store):
    def read(self, held: Held) -> Any:
        # The read raises the fence too. Otherwise, an old holder could still write between this read and its write.
        change = {"query": {"_id": held.key}, "update": {"$max": {"fence": held.fence}}, "upsert": True, "new": True}
        document = self.command({"findAndModify": "ledger", **change, **DURABLE})["value"]
        if document["fence"] > held.fence:
            raise Rejected
        return document.get("value")

    def write(self, held: Held, value: int) -> None:
        # One update checks and writes. It accepts an equal token, because a holder may write more than once.
        guard = {"_id": held.key, "fence": {"$lte": held.fence}}
        update = {"q": guard, "u": {"$set": {"value": value, "fence": held.fence}}}
        # `n` counts the documents that matched. `nModified` would be 0 for a repeated write too.
        if self.command({"update": "ledger", "updates": [update], **DURABLE})["n"] == 0:
            raise Rejected

    # The rest is a minimal client, so that this example needs no package. Replace it with your driver, such as PyMongo.

    def command(self, command: dict[str, Any]) -> dict[str, Any]:
        """Sends one command on a new connection."""
        body = encode({**command, "$db": "app"})
        try:
            connection = socket.create_connection(self.setup.store_address(), self.setup.timeout)
        except OSError as error:
            raise NoEffect(f"connect: {error}") from error
        with connection, connection.makefile("rb") as stream:
            connection.sendall(HEADER.pack(HEADER.size + len(body), 1, 0, OP_MSG, 0, 0) + body)
            receive(stream, HEADER.size)
            response = decode(stream)
        if not response["ok"] or "writeErrors" in response or "writeConcernError" in response:
            raise ConnectionError(f"unexpected response {response}")
        return response


OP_MSG = 2013
HEADER = struct.Struct("<5iB")
# The types of BSON that this store needs, and the layouts of those with a fixed size.
DOUBLE, STRING, DOCUMENT, ARRAY, OBJECT_ID, BOOLEAN, NULL, INT32, TIMESTAMP, INT64 = 1, 2, 3, 4, 7, 8, 10, 16, 17, 18
LAYOUTS = {DOUBLE: "<d", OBJECT_ID: "12s", BOOLEAN: "?", INT32: "<i", TIMESTAMP: "<Q", INT64: "<q"}


def encode(document: dict[Any, Any]) -> bytes:
    body = b""
    for name, value in document.items():
        if isinstance(value, dict):
            kind, data = DOCUMENT, encode(value)
        elif isinstance(value, list):
            kind, data = ARRAY, encode(dict(enumerate(value)))
        elif isinstance(value, str):
            kind, data = STRING, struct.pack("<i", len(value.encode()) + 1) + value.encode() + b"\0"
        else:
            kind = BOOLEAN if isinstance(value, bool) else INT64
            data = struct.pack(LAYOUTS[kind], value)
        body += bytes([kind]) + f"{name}\0".encode() + data
    return struct.pack("<i", len(body) + 5) + body + b"\0"


def decode(stream: BinaryIO) -> dict[str, Any]:
    document: dict[str, Any] = {}
    receive(stream, 4)  # The document's length.
    while kind := receive(stream, 1)[0]:
        name = b"".join(iter(lambda: receive(stream, 1), b"\0")).decode()
        if kind in (DOCUMENT, ARRAY):
            document[name] = decode(stream)
        elif kind == STRING:
            document[name] = receive(stream, int.from_bytes(receive(stream, 4), "little"))[:-1].decode()
        elif kind != NULL:
            (document[name],) = struct.unpack(LAYOUTS[kind], receive(stream, struct.calcsize(LAYOUTS[kind])))
    return document


def receive(stream: BinaryIO, size: int) -> bytes:
    data = stream.read(size)
    if len(data) < size:
        raise ConnectionError("the server closed the connection")
    return data


if __name__ == "__main__":
    run(None, store=FencedStore)  # Without a lock, Fencepost chooses the tokens.
