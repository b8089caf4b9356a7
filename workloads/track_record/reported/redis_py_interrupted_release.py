"""redis-py's asyncio lock, in an application that retries a failed release once. The buggy release forgets its token
before it sends the request, so the retry is refused and the lock stays taken."""

import asyncio
from typing import Any
from uuid import uuid4

from fencepost_worker import Acquire, AsyncLock, Held, Setup, run
from redis import exceptions
from redis.asyncio import Redis
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff


class RetriedRelease(AsyncLock):
    promises = {"fence": False}  # noqa: RUF012

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        host, port = setup.address()
        self.client = Redis(
            host=host,
            port=port,
            socket_timeout=setup.timeout,
            socket_connect_timeout=setup.timeout,
            retry=Retry(NoBackoff(), 0),
        )

    async def acquire(self, ask: Acquire) -> Held | None:
        owner = uuid4().hex
        lock = self.client.lock(ask.key, timeout=ask.ttl, thread_local=False)
        return Held(owner, ttl=ask.ttl, handle=lock) if await lock.acquire(blocking=False, token=owner) else None

    async def renew(self, held: Held) -> bool:
        try:
            return bool(await held.handle.reacquire())
        except exceptions.LockError:
            return False

    async def release(self, held: Held) -> bool | None:
        try:
            return await self.try_release(held.handle)
        except (TimeoutError, exceptions.TimeoutError, exceptions.ConnectionError):
            # If the retry finds no lock, the first attempt may have released it.
            return await self.try_release(held.handle) or None

    async def try_release(self, lock: Any) -> bool:
        try:
            async with asyncio.timeout(self.setup.timeout):
                await lock.release()
        except exceptions.LockError:
            return False
        return True


if __name__ == "__main__":
    run(RetriedRelease)
