"""A Fencepost worker for a lock on Redis or Valkey.

To test your own lock, call it in acquire, renew and release, and connect it to `self.setup.address()`.
fencepost_worker/lock.py documents these methods. Times are in seconds.
"""

from __future__ import annotations

import secrets
import socket

from fencepost_worker import Acquire, Held, Lock, NoEffect, run

# Each operation is one script, so that no other client can act between its check and its change.
ACQUIRE = "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return redis.call('INCR', KEYS[2]) end return 0"
RENEW = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('PEXPIRE', KEYS[1], ARGV[2]) end return 0"
RELEASE = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"


class RedisLock(Lock):
    promises = {"fence": True}  # noqa: RUF012

    def acquire(self, ask: Acquire) -> Held | None:
        """Makes one attempt, and returns None if the lock is busy."""
        owner = secrets.token_hex(8)
        fence = self.evaluate(ACQUIRE, ask.key, owner, ask.ttl)
        return Held(owner, fence=fence, ttl=ask.ttl) if fence else None

    def renew(self, held: Held) -> bool:
        return self.evaluate(RENEW, held.key, held.owner, held.ttl) == 1

    def release(self, held: Held) -> bool:
        return self.evaluate(RELEASE, held.key, held.owner, held.ttl) == 1

    def evaluate(self, script: str, key: str, owner: str, ttl: float | None) -> int:
        """Runs a script that returns an integer. Any exception but NoEffect means that the outcome is unknown."""
        words = ["EVAL", script, "2", key, f"{key}:fence", owner, str(round((ttl or 0) * 1000))]
        request = f"*{len(words)}\r\n" + "".join(f"${len(word.encode())}\r\n{word}\r\n" for word in words)
        try:
            connection = socket.create_connection(self.setup.address(), self.setup.timeout)
        except OSError as error:
            raise NoEffect(f"connect: {error}") from error
        with connection, connection.makefile() as responses:
            connection.sendall(request.encode())
            line = responses.readline()
        if not (line.startswith(":") and line.endswith("\n")):
            raise ConnectionError(line.strip() or "the server closed the connection")
        return int(line[1:])


if __name__ == "__main__":
    run(RedisLock)
