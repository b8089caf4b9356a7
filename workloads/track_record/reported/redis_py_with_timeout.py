"""redis-py's lock, used as a context manager with a blocking timeout. Release 2.10.6 enters the block even if the
wait timed out, and 3.0.0 raises an error."""

from contextlib import ExitStack
from typing import Any
from uuid import uuid4

import redis
from fencepost_worker import Acquire, Held, Lock, Setup, run
from redis.exceptions import LockError


class WithBlock(Lock):
    promises = {"fence": False}  # noqa: RUF012

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        host, port = setup.address()
        self.client = redis.StrictRedis(host, port, socket_timeout=setup.timeout, socket_connect_timeout=setup.timeout)

    def acquire(self, ask: Acquire) -> Held | None:
        lock: Any = self.client.lock(ask.key, timeout=ask.ttl, blocking_timeout=ask.wait, thread_local=False)
        attempt = lock.do_acquire

        def stamped_attempt(token: bytes) -> Any:
            ask.stamp()
            return attempt(token)

        lock.do_acquire = stamped_attempt
        block = ExitStack()
        try:
            block.enter_context(lock)
        except LockError:
            return None
        return Held(uuid4().hex, ttl=ask.ttl, handle=block)

    def release(self, held: Held) -> bool | None:
        try:
            held.handle.close()
        except LockError:
            return False
        return None  # Leaving a `with` block has no result.


if __name__ == "__main__":
    run(WithBlock)
