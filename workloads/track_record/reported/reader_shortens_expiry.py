"""A model of Redisson's read-write lock, whose holders share one key. A new reader sets that key's expiry to its own
lease, so a short lease ends the longer leases of other readers."""

import math
import sys
from collections.abc import Mapping
from typing import Any, ClassVar
from uuid import uuid4

from fencepost_worker import Acquire, Held, Lock, Setup, run
from redis import Redis
from redis.backoff import NoBackoff
from redis.retry import Retry

PRUNE = """local time = redis.call('time')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
redis.call('zremrangebyscore', KEYS[1], 0, now - 1)
"""
JOIN = """local other = redis.call('zrange', KEYS[1], 0, 0)[1]
if other and (other:sub(1, 1) == 'w' or ARGV[1]:sub(1, 1) == 'w') then return 0 end
"""
STILL_HELD = "if not redis.call('zscore', KEYS[1], ARGV[1]) then return 0 end "
RECORD = "redis.call('zadd', KEYS[1], now + ARGV[2], ARGV[1]) "
OWN_EXPIRY = "return redis.call('pexpire', KEYS[1], ARGV[2])"
LATEST_EXPIRY = "return redis.call('pexpire', KEYS[1], math.max(redis.call('pttl', KEYS[1]), tonumber(ARGV[2])))"


class ReadWrite(Lock):
    promises: ClassVar[Mapping[str, Any]] = {"shared": True, "fence": False}

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        host, port = setup.address()
        limit = setup.timeout
        self.client = Redis(host, port, socket_timeout=limit, socket_connect_timeout=limit, retry=Retry(NoBackoff(), 0))

    def call(self, script: str, key: str, owner: str, ttl: float | None) -> bool:
        assert ttl is not None
        return bool(self.client.eval(PRUNE + script, 1, key, owner, math.ceil(ttl * 1000)))

    def acquire(self, ask: Acquire) -> Held | None:
        owner = ("r" if ask.mode == "shared" else "w") + uuid4().hex
        expiry = LATEST_EXPIRY if sys.argv[1] == "fixed" else OWN_EXPIRY
        return Held(owner, ttl=ask.ttl) if self.call(JOIN + RECORD + expiry, ask.key, owner, ask.ttl) else None

    def renew(self, held: Held) -> bool:
        return self.call(STILL_HELD + RECORD + LATEST_EXPIRY, held.key, held.owner, held.ttl)

    def release(self, held: Held) -> bool:
        return self.call("return redis.call('zrem', KEYS[1], ARGV[1])", held.key, held.owner, held.ttl)


if __name__ == "__main__":
    run(ReadWrite)
