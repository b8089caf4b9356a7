"""The Redis lock of cashews. Release 7.4.1 loads its unlock script only once, so every unlock fails after the server
has lost its script cache."""

from uuid import uuid4

from cashews import Cache  # type: ignore[import-not-found]
from fencepost_worker import Acquire, AsyncLock, Held, Setup, run


class CacheLock(AsyncLock):
    promises = {"fence": False}  # noqa: RUF012

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.cache = Cache()
        self.cache.setup(
            f"redis://{setup.endpoints[0]}",
            suppress=False,
            socket_timeout=setup.timeout,
            socket_connect_timeout=setup.timeout,
        )

    async def acquire(self, ask: Acquire) -> Held | None:
        owner = str(uuid4())
        return Held(owner, ttl=ask.ttl) if await self.cache.set_lock(ask.key, owner, expire=ask.ttl) else None

    async def release(self, held: Held) -> bool:
        return bool(await self.cache.unlock(held.key, held.owner))

    async def close(self) -> None:
        await self.cache.close()


if __name__ == "__main__":
    run(CacheLock)
