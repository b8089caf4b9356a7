"""A model of Redisson's watchdog. A renewal error ends the watchdog but leaves it registered, so the client's next
grant of that lock is never renewed."""

import math
import sys
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from threading import Event, Thread
from typing import Any, ClassVar
from uuid import uuid4

from fencepost_worker import Acquire, Held, Lock, Setup, run
from redis import Redis, RedisError
from redis.backoff import NoBackoff
from redis.retry import Retry

RENEW = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('pexpire', KEYS[1], ARGV[2]) or 0"
RELEASE = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1]) or 0"


@dataclass
class Lease:
    until: float
    failed: bool = False
    stop: Event = field(default_factory=Event)


class Watched(Lock):
    promises: ClassVar[Mapping[str, Any]] = {"self_renewing": True, "fence": False}

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        host, port = setup.address()
        limit = setup.timeout
        self.client = Redis(host, port, socket_timeout=limit, socket_connect_timeout=limit, retry=Retry(NoBackoff(), 0))
        self.fixed = sys.argv[1] == "fixed"
        self.watchdogs: dict[str, Lease] = {}

    def acquire(self, ask: Acquire) -> Held | None:
        assert ask.ttl is not None
        owner, deadline = uuid4().hex, time.monotonic() + ask.wait
        while True:
            ask.stamp()
            lease = Lease(time.monotonic() + ask.ttl * 0.95)
            if self.client.set(ask.key, owner, nx=True, px=math.ceil(ask.ttl * 1000)):
                break
            if time.monotonic() >= deadline:
                return None
            time.sleep(0.02)
        if self.fixed or self.watchdogs.setdefault(ask.key, lease) is lease:
            Thread(target=self.watch, args=(ask.key, owner, ask.ttl, lease), daemon=True).start()
        return Held(owner, ttl=ask.ttl, handle=lease)

    def watch(self, key: str, owner: str, ttl: float, lease: Lease) -> None:
        while not lease.stop.wait(ttl / 4) and (sent := time.monotonic()) < lease.until:
            try:
                renewed = self.client.eval(RENEW, 1, key, owner, math.ceil(ttl * 1000))
                lease.until = sent + ttl * 0.95 if renewed and time.monotonic() < lease.until else 0
            except RedisError:
                if not self.fixed:
                    lease.failed = True
                    return

    def is_held(self, held: Held) -> bool:
        return bool(time.monotonic() < held.handle.until)

    def release(self, held: Held) -> bool:
        lease: Lease = held.handle
        lease.stop.set()
        if self.watchdogs.get(held.key) is lease and not lease.failed:
            del self.watchdogs[held.key]
        released = bool(self.client.eval(RELEASE, 1, held.key, held.owner))
        if released:
            self.watchdogs.pop(held.key, None)
        return released


if __name__ == "__main__":
    run(Watched)
