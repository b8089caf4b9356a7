"""A model of the Ruby gem redis-semaphore. A release checks its grant and returns the token in separate requests, so
the token is duplicated if another client reclaims the stale grant between them."""

import math
import sys
from collections.abc import Mapping
from typing import Any, ClassVar
from uuid import uuid4

from fencepost_worker import Acquire, Held, Lock, Setup, run
from redis import Redis
from redis.backoff import NoBackoff
from redis.retry import Retry

RECLAIM = """local time = redis.call('time')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
for _ = 1, redis.call('zremrangebyscore', KEYS[1], 0, now - 1) do redis.call('rpush', KEYS[2], 'token') end
"""
TAKE = """if redis.call('zcard', KEYS[1]) == 0 and redis.call('getset', KEYS[3], ARGV[3]) ~= ARGV[3] then
  redis.call('del', KEYS[2])
  for _ = 1, tonumber(ARGV[3]) do redis.call('rpush', KEYS[2], 'token') end
end
return redis.call('lpop', KEYS[2]) and redis.call('zadd', KEYS[1], now + ARGV[2], ARGV[1]) or 0"""
RENEW = "return redis.call('zscore', KEYS[1], ARGV[1]) and 1 + redis.call('zadd', KEYS[1], now + ARGV[2], ARGV[1]) or 0"
RELEASE = "return redis.call('zrem', KEYS[1], ARGV[1]) == 1 and redis.call('rpush', KEYS[2], 'token') or 0"


class TokenList(Lock):
    promises: ClassVar[Mapping[str, Any]] = {"semaphore": True, "fence": False}

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        host, port = setup.address()
        limit = setup.timeout
        self.client = Redis(host, port, socket_timeout=limit, socket_connect_timeout=limit, retry=Retry(NoBackoff(), 0))

    def call(self, script: str, key: str, owner: str, ttl: float | None, permits: int = 1) -> bool:
        assert ttl is not None
        keys = (f"{key}:holders", f"{key}:free", f"{key}:size")
        return bool(self.client.eval(script, 3, *keys, owner, math.ceil(ttl * 1000), permits))

    def acquire(self, ask: Acquire) -> Held | None:
        owner = uuid4().hex
        permits = ask.permits if ask.mode == "semaphore" else 1
        return Held(owner, ttl=ask.ttl) if self.call(RECLAIM + TAKE, ask.key, owner, ask.ttl, permits) else None

    def renew(self, held: Held) -> bool:
        return self.call(RECLAIM + RENEW, held.key, held.owner, held.ttl)

    def release(self, held: Held) -> bool | None:
        if sys.argv[1] == "fixed":
            return None if self.call(RELEASE, held.key, held.owner, held.ttl) else False
        if self.client.zscore(f"{held.key}:holders", held.owner) is None:
            return False
        transaction = self.client.pipeline()
        transaction.zrem(f"{held.key}:holders", held.owner)
        transaction.rpush(f"{held.key}:free", "token")
        transaction.execute()
        return None  # A grant that is still recorded may have expired.


if __name__ == "__main__":
    run(TokenList)
