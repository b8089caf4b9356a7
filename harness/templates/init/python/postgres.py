"""A Fencepost worker for an advisory lock in PostgreSQL.

To test your own lock, call it in acquire and release. Connect it to `self.setup.address()` as the user `postgres`, to
the database `postgres`, without a password. fencepost_worker/lock.py documents these methods.
"""

from __future__ import annotations

import struct
from typing import Any, ClassVar

from fencepost_worker import Acquire, Held, Lock, run
from wire import Wire

PROTOCOL_3 = 196608
# A sequence is not transactional, so two sessions that create it at once need a lock.
SETUP = "SELECT pg_advisory_xact_lock(0, 0); CREATE SEQUENCE IF NOT EXISTS lock_fence"
SETUP += "; CREATE SEQUENCE IF NOT EXISTS lock_flush"
# A crash can lose a value of `nextval`. `setval` is a write, so its commit waits until that value is on disk.
TOKEN = "nextval('lock_fence') * setval('lock_flush', 1)"
ACQUIRE = "SELECT CASE WHEN pg_try_advisory_lock(hashtextextended({}, 0)) THEN " + TOKEN + " ELSE 0 END"
RELEASE = "SELECT pg_advisory_unlock(hashtextextended({}, 0))"


class AdvisoryLock(Lock):
    """The lock has no lease. It ends with its connection, and its fencing token comes from a sequence."""

    promises: ClassVar[dict[str, bool]] = {"fence": True}
    wire: Any = None

    def acquire(self, ask: Acquire) -> Held | None:
        """Makes one attempt, and returns None if the lock is busy."""
        if self.wire is None or self.wire.ended:
            self.connect()
        fence = int(self.query(ACQUIRE.format(quote(ask.key))))
        return Held(f"grant-{fence}", fence=fence, handle=self.wire) if fence else None

    def release(self, held: Held) -> bool:
        return not held.handle.ended and self.query(RELEASE.format(quote(held.key))) == "t"

    def connect(self) -> None:
        # Wire calls `lose` as soon as the connection ends.
        self.wire = Wire(self.setup, read_response, self.setup.lose)
        self.send(b"", struct.pack("!I", PROTOCOL_3) + b"user\0postgres\0database\0postgres\0\0")
        self.query(SETUP)

    def query(self, sql: str) -> str:
        return self.send(b"Q", sql.encode() + b"\0")

    def send(self, kind: bytes, body: bytes) -> str:
        try:
            return str(self.wire.ask(kind + struct.pack("!I", len(body) + 4) + body))
        except Exception:
            self.wire.close()  # The session may hold a lock that nobody would release.
            raise


def quote(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def read_response(wire: Any) -> str:
    """Reads messages until the server is ready for a query, and returns the value of the last row."""
    value = ""
    while True:
        kind, length = struct.unpack("!cI", wire.exactly(5))
        body = wire.exactly(length - 4)
        if kind == b"E":
            raise ConnectionError(body.replace(b"\0", b" ").decode(errors="replace"))
        if kind == b"R" and any(body):
            raise ConnectionError("the server requires authentication, which this example does not implement")
        if kind == b"D":
            value = body[6:].decode()
        if kind == b"Z":
            return value


if __name__ == "__main__":
    run(AdvisoryLock)
