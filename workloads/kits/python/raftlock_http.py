"""A Fencepost worker for a lock on raftlock, through its HTTP API.

To test your own lock, call it in acquire, renew and release, and connect it to `self.setup.endpoints`.
fencepost_worker/lock.py documents these methods. Times are in seconds.
"""

from __future__ import annotations

import json
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from typing import Any, ClassVar

from fencepost_worker import Acquire, Held, Lock, run

# These errors mean that the lock is taken, or that the session has ended. No other error says anything about the lock.
REFUSALS = ("busy", "delayed", "session_unknown")


class Raftlock(Lock):
    """Each grant has a session of its own, which is its lease."""

    # Waiters poll instead of joining raftlock's queue.
    promises: ClassVar[dict[str, bool]] = {"fence": True, "fifo": False}
    server = 0

    def acquire(self, ask: Acquire) -> Held | None:
        """Makes one attempt, and returns None if the lock is busy."""
        session = self.call("POST", "sessions", ttl_ms=round((ask.ttl or 0) * 1000), lock=ask.key)
        permits = {"permits": ask.permits} if ask.mode == "semaphore" else {}
        grant = self.call("POST", f"locks/{ask.key}:acquire", session=session["session"], mode=ask.mode, **permits)
        if "token" in grant:
            return Held(session["session"], grant["token"], session["ttl_ms"] / 1000)

        with suppress(OSError, HTTPException):  # The unused session also expires by itself.
            self.call("DELETE", f"sessions/{session['session']}")
        return None

    def renew(self, held: Held) -> bool:
        return "ttl_ms" in self.call("POST", f"sessions/{held.owner}:keepalive")

    def release(self, held: Held) -> bool:
        return "closed" in self.call("DELETE", f"sessions/{held.owner}")

    def call(self, method: str, path: str, **body: object) -> Any:
        """Returns the leader's response. An exception means that the outcome is unknown, and the next
        call then begins with another server."""
        first, count = self.server, len(self.setup.endpoints)
        for server in range(first, first + count):
            try:
                response = self.send(server % count, method, path, body)
            except (OSError, HTTPException):
                self.server = server + 1
                raise

            error = response.get("error")
            if error is None or error["code"] in REFUSALS:
                return response
            self.server = server + 1
            if error["code"] != "not_leader":
                break
        raise ConnectionError(f"{path}: {error['message']}")

    def send(self, server: int, method: str, path: str, body: object) -> Any:
        with closing(HTTPConnection(*self.setup.address(server), timeout=self.setup.timeout)) as connection:
            connection.request(method, f"/v1/{path}", json.dumps(body))
            return json.load(connection.getresponse())


if __name__ == "__main__":
    run(Raftlock)
