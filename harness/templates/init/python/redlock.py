"""A Fencepost worker for Redlock: a lock that is held on a majority of independent Redis servers.

To test your own lock, call it in acquire, renew and release, and connect it to all of `self.setup.endpoints`.
fencepost_worker/lock.py documents these methods. Times are in seconds.
"""

from __future__ import annotations

import secrets
import socket
from concurrent.futures import ThreadPoolExecutor
from time import monotonic

from fencepost_worker import Acquire, Held, Lock, run

ACQUIRE = "return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) and 1 or 0"
RENEW = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('PEXPIRE', KEYS[1], ARGV[2]) end return 0"
RELEASE = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"


class Redlock(Lock):
    promises = {"fence": False}  # noqa: RUF012

    def acquire(self, ask: Acquire) -> Held | None:
        """Makes one attempt. A majority that responds only after the lease has ended grants nothing."""
        owner, end, is_granted = secrets.token_hex(8), monotonic() + (ask.ttl or 0), False
        try:
            is_granted = self.majority(ACQUIRE, ask.key, owner, ask.ttl) and monotonic() < end
        finally:
            if not is_granted:
                self.majority(RELEASE, ask.key, owner, ask.ttl)
        return Held(owner, ttl=ask.ttl) if is_granted else None

    def renew(self, held: Held) -> bool:
        return self.majority(RENEW, held.key, held.owner, held.ttl)

    def release(self, held: Held) -> None:
        self.majority(RELEASE, held.key, held.owner, held.ttl)

    def majority(self, script: str, key: str, owner: str, ttl: float | None) -> bool:
        """Whether a script returns 1 on most servers. It raises an error if the missing responses would decide."""
        words = ["EVAL", script, "1", key, owner, str(round((ttl or 0) * 1000))]
        request = f"*{len(words)}\r\n" + "".join(f"${len(word.encode())}\r\n{word}\r\n" for word in words)
        servers = len(self.setup.endpoints)
        with ThreadPoolExecutor(servers) as pool:
            responses = list(pool.map(lambda server: self.send(server, request), range(servers)))
        if max(responses.count(":1"), responses.count(":0")) <= servers // 2:
            raise ConnectionError(f"no majority: {responses}")
        return responses.count(":1") > servers // 2

    def send(self, server: int, request: str) -> str:
        try:
            with socket.create_connection(self.setup.address(server), self.setup.timeout / 2) as connection:
                connection.sendall(request.encode())
                return connection.makefile().readline().strip()
        except OSError as error:
            return str(error)


if __name__ == "__main__":
    run(Redlock)
