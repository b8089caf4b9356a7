"""A Fencepost worker for a lock on MongoDB: one document for each lock, which expires by the server's clock.

To test your own lock, call it in acquire, renew and release, and connect it to `self.setup.address()`.
"""

from __future__ import annotations

import secrets
import socket
import struct
from typing import Any, ClassVar

from fencepost_worker import Acquire, Held, Lock, Setup, run

OP_MSG = 2013
UNEXPIRED = {"$gt": ["$until", "$$NOW"]}


class DocumentLock(Lock):
    promises: ClassVar[dict[str, bool]] = {"fence": False}

    def acquire(self, ask: Acquire) -> Held | None:
        """An upsert cannot have an `$expr` in its filter, so the update itself leaves an unexpired lock as it is."""
        owner = secrets.token_hex(8)
        taken = {"_id": "$_id", "owner": owner, "until": expiry(ask.ttl)}
        change = {"$replaceWith": {"$cond": [UNEXPIRED, "$$ROOT", taken]}}
        return Held(owner, ttl=ask.ttl) if self.update({"_id": ask.key}, change, upsert=True) else None

    def renew(self, held: Held) -> bool:
        return self.update(mine(held), {"$set": {"until": expiry(held.ttl), "renewal": secrets.token_hex(4)}})

    def release(self, held: Held) -> bool:
        return self.update(mine(held), {"$unset": ["owner", "until"]})

    def update(self, query: dict[str, Any], change: dict[str, Any], upsert: bool = False) -> bool:
        """Returns whether the document has changed."""
        command = {"update": "locks", "updates": [{"q": query, "u": [change], "upsert": upsert}], "$db": "app"}
        response = send(self.setup, command)
        if b"\x10nModified\0" not in response or b"writeErrors" in response:
            raise ConnectionError(f"unexpected response {response!r}")
        return b"\x10nModified\0\x01" in response or b"\x04upserted\0" in response


def mine(held: Held) -> dict[str, Any]:
    return {"_id": held.key, "owner": held.owner, "$expr": UNEXPIRED}


def expiry(ttl: float | None) -> dict[str, Any]:
    return {"$add": ["$$NOW", round((ttl or 0) * 1000)]}


def send(setup: Setup, command: dict[str, Any]) -> bytes:
    """Sends one command on a new connection, and returns the response without decoding it."""
    body = encode(command)
    with socket.create_connection(setup.address(), setup.timeout) as connection:
        connection.sendall(struct.pack("<5iB", 21 + len(body), 1, 0, OP_MSG, 0, 0) + body)
        stream = connection.makefile("rb")
        return stream.read(struct.unpack("<i", stream.read(4))[0] - 4)


def encode(document: dict[Any, Any]) -> bytes:
    """BSON, for the types that this lock needs."""
    body = b""
    for name, value in document.items():
        if isinstance(value, int):
            kind, data = (8, bytes([value])) if isinstance(value, bool) else (18, struct.pack("<q", value))
        elif isinstance(value, str):
            kind, data = 2, struct.pack("<i", len(value.encode()) + 1) + value.encode() + b"\0"
        else:
            kind, data = (3, encode(value)) if isinstance(value, dict) else (4, encode(dict(enumerate(value))))
        body += bytes([kind]) + f"{name}\0".encode() + data
    return struct.pack("<i", len(body) + 5) + body + b"\0"


if __name__ == "__main__":
    run(DocumentLock)
