"""A Fencepost worker for a lock on Redis Cluster.

To test your own lock, call it in acquire, renew and release, and give it `self.setup.endpoints` as its seed nodes.
"""

from __future__ import annotations

import secrets
import socket
from typing import ClassVar

from fencepost_worker import Acquire, Held, Lock, run

# The braces are a hash tag, which puts both keys of a script on one server.
ACQUIRE = "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return redis.call('INCR', KEYS[2]) end return 0"
IF_OWNER = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call({}) end return 0"


class ClusterLock(Lock):
    promises: ClassVar[dict[str, bool]] = {"fence": True}
    seed_node = 0

    def acquire(self, ask: Acquire) -> Held | None:
        owner = secrets.token_hex(8)
        fence = self.evaluate(ACQUIRE, ask.key, owner, ask.ttl)
        return Held(owner, fence=fence, ttl=ask.ttl) if fence else None

    def renew(self, held: Held) -> bool:
        return self.evaluate(IF_OWNER.format("'PEXPIRE', KEYS[1], ARGV[2]"), held.key, held.owner, held.ttl) == 1

    def release(self, held: Held) -> bool:
        return self.evaluate(IF_OWNER.format("'DEL', KEYS[1]"), held.key, held.owner, held.ttl) == 1

    def evaluate(self, script: str, key: str, owner: str, ttl: float | None) -> int:
        """Runs a script that returns an integer, on the server to which the seed node redirects it."""
        words = ["EVAL", script, "2", f"{{{key}}}", f"{{{key}}}:fence", owner, str(round((ttl or 0) * 1000))]
        request = f"*{len(words)}\r\n" + "".join(f"${len(word.encode())}\r\n{word}\r\n" for word in words)

        node = self.seed_node
        try:
            response = self.send(self.setup.endpoints[node], request)
        except OSError:
            self.seed_node = (node + 1) % len(self.setup.endpoints)
            raise

        if response.startswith("-MOVED"):
            response = self.send(response.split()[2], request)
        if not response.startswith(":"):
            raise ConnectionError(f"unexpected response {response!r}")
        return int(response[1:])

    def send(self, address: str, request: str) -> str:
        host, port = address.rsplit(":", 1)
        with socket.create_connection((host, int(port)), self.setup.timeout) as connection:
            connection.sendall(request.encode())
            return connection.makefile().readline()


if __name__ == "__main__":
    run(ClusterLock)
