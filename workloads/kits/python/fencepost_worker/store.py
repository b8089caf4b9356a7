"""The fenced store that the author of a worker writes, and how the kit calls it."""

from __future__ import annotations

import traceback
from collections.abc import Callable, Sequence
from typing import Any, ClassVar

from .lock import Held, NoEffect, Setup
from .settle import settled


class Rejected(Exception):
    """The store has refused the holder, and nothing was changed."""


class Store:
    """One client of the data that the lock protects. That is one integer for each `held.key`, and `held.fence` is the
    holder's token. Any exception other than `Rejected` or `NoEffect` leaves the outcome of a call unknown.

    The methods may be coroutines, which run in the worker's one event loop.
    """

    blind_writes: ClassVar[bool] = False
    """Set this if no write depends on what its holder has read. The read then need not save its token."""

    other_writes: ClassVar[Sequence[str]] = ()
    """The names of further methods that change the value. Each is like `write`, and is tried as the late write."""

    final_writes: ClassVar[Sequence[str]] = ()
    """The names of the writes that also end the hold, such as one that completes a job. They may include "write"."""

    def __init__(self, setup: Setup) -> None:
        self.setup = setup

    def begin(self, held: Held) -> Any:
        """Runs once for each grant, before its first read or write. A store that takes its own epoch does that here."""

    def read(self, held: Held) -> Any:
        """Returns the value, or None if there is none yet. It raises `Rejected` if it refuses the holder."""
        raise NotImplementedError(f"{type(self).__name__} needs a method read(self, held)")

    def write(self, held: Held, value: int) -> Any:
        """Returns if the write was accepted, and raises `Rejected` if it was not."""
        raise NotImplementedError(f"{type(self).__name__} needs a method write(self, held, value)")


def declaration(store: type[Store]) -> dict[str, Any]:
    """What the response to `init` says about the store, apart from whether the worker has a lock."""
    for attribute in ("other_writes", "final_writes"):
        names = getattr(store, attribute)
        if isinstance(names, str) or not all(isinstance(name, str) and hasattr(store, name) for name in names):
            raise TypeError(f"{store.__name__}.{attribute} must list the names of its methods, but is {names!r}")

    return {
        "name": getattr(store, "name", store.__name__),
        "blind_writes": store.blind_writes,
        "begins": store.begin is not Store.begin,
        "other_writes": list(store.other_writes),
        "final_writes": list(store.final_writes),
    }


class OwnStore:
    """Creates a client's store when it is first needed, and translates its results into the worker protocol."""

    def __init__(self, make: Callable[[], Store]) -> None:
        self.make = make
        self.store: Store | None = None
        self.begun: dict[str, tuple[str, int | None]] = {}  # the owner and the token for which each key has begun

    def open(self) -> Store:
        if self.store is None:
            try:
                self.store = self.make()
            except Exception as e:
                traceback.print_exc()
                raise NoEffect(f"the worker cannot create its store: {type(e).__name__}: {e}") from e
        return self.store

    def ask(self, held: Held, op: str, value: Any, name: str | None) -> dict[str, Any]:
        if op not in ("begin", "read", "write"):
            raise NoEffect(f"{op}: this store keeps no sets")

        store = self.open()
        try:
            if op == "begin" or self.begun.get(held.key) != (held.owner, held.fence):
                settled(store.begin(held))
                self.begun[held.key] = held.owner, held.fence

            if op == "read":
                return {"value": as_integer(settled(store.read(held)))}
            if op == "write" and settled(getattr(store, name or op)(held, value)) is False:
                raise TypeError(f"{name or op}() returned False; raise Rejected if the store has refused the write")
        except Rejected as e:
            raise NoEffect(f"stale-fence: {e}" if str(e) else "stale-fence") from e
        return {}


def as_integer(value: Any) -> int | None:
    """A driver may return the number as text, as bytes or as a decimal."""
    try:
        return None if value is None else int(value)
    except (TypeError, ValueError) as e:
        raise TypeError(f"read() returned {value!r}; return the integer that was written, or None") from e
