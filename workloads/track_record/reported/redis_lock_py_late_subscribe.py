"""redis-lock-py 1.1.1 subscribes to release messages after its first attempt, so a waiter misses a release between the
two. The corrected subclass tries again when the subscription is confirmed, and at intervals to notice an expiry."""

import math
import sys
import time
from typing import Any

from fencepost_worker import Acquire, Held, Lock, Setup, run
from redis import Redis
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis_lock import RedisLock
from redis_lock.exceptions import LockNotOwnedError


class Stamped(RedisLock):  # type: ignore[misc]
    def __init__(self, client: Redis, ask: Acquire, seconds: int) -> None:
        super().__init__(client, ask.key, blocking_timeout=max(ask.wait, 0.001), expire_timeout=seconds)
        self.ask = ask

    def _try_acquire(self) -> Any:
        self.ask.stamp()
        return super()._try_acquire()


class Corrected(Stamped):
    def acquire(self) -> bool:
        deadline = time.monotonic() + self.ask.wait
        with self._client.pubsub() as pubsub:
            while not self._try_acquire():
                remaining = deadline - time.monotonic()
                if remaining <= 0:
                    return False
                self._subscribe_channel(pubsub)
                pubsub.get_message(timeout=min(remaining, 0.1))
        return True


class Subscriber(Lock):
    promises = {"fence": False}  # noqa: RUF012

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        host, port = setup.address()
        limit = setup.timeout
        self.client = Redis(host, port, socket_timeout=limit, socket_connect_timeout=limit, retry=Retry(NoBackoff(), 0))

    def acquire(self, ask: Acquire) -> Held | None:
        assert ask.ttl is not None
        seconds = math.ceil(ask.ttl)
        lock = (Corrected if sys.argv[1] == "fixed" else Stamped)(self.client, ask, seconds)
        return Held(lock.token.decode(), ttl=seconds, handle=lock) if lock.acquire() else None

    def release(self, held: Held) -> bool:
        try:
            return bool(held.handle.release())
        except LockNotOwnedError:
            return False


if __name__ == "__main__":
    run(Subscriber)
