"""The InterProcessLock of fasteners is a POSIX record lock, so all threads of a process can hold it at once. The
corrected subclass uses flock, which belongs to the open file."""

import fcntl
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any, ClassVar
from urllib.parse import quote
from uuid import uuid4

from fasteners import InterProcessLock  # type: ignore[import-not-found]
from fencepost_worker import Acquire, Held, Lock, run


class Corrected(InterProcessLock):  # type: ignore[misc]
    def trylock(self) -> None:
        fcntl.flock(self.lockfile, fcntl.LOCK_EX | fcntl.LOCK_NB)

    def unlock(self) -> None:
        fcntl.flock(self.lockfile, fcntl.LOCK_UN)


class RecordLock(Lock):
    promises: ClassVar[Mapping[str, Any]] = {"lease": False, "fence": False}

    def acquire(self, ask: Acquire) -> Held | None:
        directory = Path(self.setup.params.get("dir") or tempfile.gettempdir())
        path = directory / f"fasteners-{quote(ask.key, safe='')}.lock"
        lock = (Corrected if sys.argv[1] == "fixed" else InterProcessLock)(path)
        return Held(uuid4().hex, handle=lock) if lock.acquire(blocking=ask.wait > 0, timeout=ask.wait) else None

    def release(self, held: Held) -> bool:
        if not held.handle.acquired:
            return False
        held.handle.release()
        return True


if __name__ == "__main__":
    run(RecordLock)
