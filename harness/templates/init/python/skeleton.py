"""A Fencepost worker for your lock. Fill in each TODO.

fencepost_worker/lock.py documents the methods, and adapters.py has base classes for a callback lock and an elector.
`fencepost explain kits` has each server's login.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar, NoReturn

from fencepost_worker import Acquire, Held, Lock, Setup, run


def todo(what: str) -> NoReturn:
    raise NotImplementedError(f"this worker is a skeleton; fill in its TODO: {what}")


class MyLock(Lock):
    # TODO: say how your lock differs from its service (`fencepost explain promises`), such as "lease": True.
    # Set "fence" to True if acquire returns a fencing token.
    promises: ClassVar[Mapping[str, Any]] = {"fence": False}

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        # TODO: connect to setup.endpoints. `once` shares the connection between the clients of a process.
        self.connection: Any = setup.once("connection", lambda: todo(f"connect to {setup.endpoints}"))

    def acquire(self, ask: Acquire) -> Held | None:
        # TODO: return None if another client holds the lock, or else Held(ttl=ask.ttl, handle=lock).
        todo(f"acquire {ask.key}")

    def renew(self, held: Held) -> bool:
        # TODO: return False if the lock is lost. Delete this if the lock has no lease, or promises "self_renewing".
        todo(f"renew {held.key}")

    def release(self, held: Held) -> bool | None:
        # TODO: return whether the lock was still held, or None if the library does not report that.
        todo(f"release {held.key}")


if __name__ == "__main__":
    run(MyLock)
