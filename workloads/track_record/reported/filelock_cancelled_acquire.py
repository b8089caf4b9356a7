"""filelock's asyncio lock takes the file lock on an executor thread. In 3.29.7 that thread can succeed after the task
was cancelled, which leaves the file locked without a holder."""

import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any, ClassVar
from urllib.parse import quote
from uuid import uuid4

from fencepost_worker import Acquire, AsyncLock, Held, Setup, run
from filelock import AsyncFileLock, Timeout  # type: ignore[import-not-found]


class ExecutorLock(AsyncLock):
    promises: ClassVar[Mapping[str, Any]] = {"lease": False, "cancellable": True, "fence": False}

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.directory = Path(setup.params.get("dir") or tempfile.gettempdir())
        self.locks: dict[str, Any] = {}
        self.owners: dict[str, str] = {}

    async def acquire(self, ask: Acquire) -> Held | None:
        if ask.key in self.owners:
            return None
        if ask.key not in self.locks:
            self.locks[ask.key] = AsyncFileLock(self.directory / f"filelock-{quote(ask.key, safe='')}.lock")
        try:
            await self.locks[ask.key].acquire(timeout=ask.wait)
        except Timeout:
            return None
        self.owners[ask.key] = uuid4().hex
        return Held(self.owners[ask.key])

    async def release(self, held: Held) -> bool:
        if self.owners.get(held.key) != held.owner:
            return False
        del self.owners[held.key]
        await self.locks[held.key].release()
        return True


if __name__ == "__main__":
    run(ExecutorLock)
