"""What the author of a worker writes, and what it is given. Every time is in seconds."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from threading import Event, RLock
from typing import Any, Callable, ClassVar, Optional, TypeVar

Choice = TypeVar("Choice")
Shared = TypeVar("Shared")

_shared: dict[str, Any] = {}
_sharing = RLock()


class NoEffect(Exception):
    """It surely had no effect and never will. After any other exception the outcome is unknown."""


@dataclass(frozen=True)
class Setup:
    """What a client is made from."""

    system: str
    endpoints: tuple[str, ...]
    """The servers, each as host:port."""
    params: Mapping[str, Any]
    """The scenario's `params`."""
    ttl: Optional[float]
    """The lease that will be asked for; None if neither the service nor the lock promises one."""
    timeout: float
    """The longest that one call to the service may take."""
    worker: int
    client: int
    seed: int
    lose: Callable[[str], None] = field(repr=False)
    """To be called, from any thread, once the service told that what this client holds is over: with the reason.
    This ends every grant of the client. To end only one, call `Acquire.lose`."""
    store_endpoints: tuple[str, ...] = ()
    """The servers of the worker's own store, each as host:port. Without `--store`, they are those of the lock."""
    store_params: Mapping[str, Any] = field(default_factory=dict)
    """What a client of those servers needs, such as a password."""
    _objects: dict[str, Any] = field(default_factory=dict, init=False, repr=False, compare=False)

    def address(self, server: int = 0) -> tuple[str, int]:
        return _split(self.endpoints[server])

    def store_address(self, server: int = 0) -> tuple[str, int]:
        return _split(self.store_endpoints[server])

    def once(self, name: str, make: Callable[[], Shared]) -> Shared:
        """Calls `make` once in this process, such as for a pool or a schema, and gives every client its result."""
        with _sharing:
            if name not in _shared:
                _shared[name] = make()
            shared: Shared = _shared[name]
            return shared

    def lock_object(self, key: str, make: Callable[[], Shared]) -> Shared:
        """Returns the library's lock object for one acquire. That is a new one from `make`, unless the parameter
        `keep_objects` tells this client to keep one for each key. Promise `reusable` to have both ways tested."""
        if not self.params.get("keep_objects"):
            return make()

        if key not in self._objects:
            self._objects[key] = make()
        kept: Shared = self._objects[key]
        return kept


def _split(endpoint: str) -> tuple[str, int]:
    host, port = endpoint.rsplit(":", 1)
    return host.strip("[]"), int(port)


def _nothing(*_: object) -> None:
    pass


@dataclass(frozen=True)
class Acquire:
    """A try for a lock."""

    key: str
    ttl: Optional[float]
    wait: float
    """What is left of the time to wait: a lock client that waits by itself waits no longer."""
    mode: str = "exclusive"
    """`exclusive`, `shared` or `semaphore`."""
    permits: int = 1
    queued: Callable[[], None] = _nothing
    """To be called once the service has put the caller into its queue, where it has one."""
    woken: Callable[[], None] = _nothing
    """To be called for each message of the service about the queue."""
    stamp: Callable[[], None] = _nothing
    """To be called where the lease counts from now on, not from this call: right before the request that proves it."""
    lose: Callable[[str], None] = _nothing
    """Reports, from any thread and with a reason, that the grant from this call is lost. Other grants are not affected,
    and a call after the release is ignored."""
    cancelled: Event = field(default_factory=Event, compare=False, repr=False)
    """Set when the acquire is cancelled. That happens only if the lock promises `cancellable`."""


@dataclass
class Held:
    """A grant."""

    owner: str = ""
    """The library's name for the holder, which a re-entry repeats. If it is empty, the kit chooses one."""
    fence: Optional[int] = None
    ttl: Optional[float] = None
    """The lease as granted, which counts from the call of acquire; None: it has none."""
    handle: Any = None
    """Whatever renew and release need."""
    key: str = field(default="", init=False)


class Lock:
    """One caller of a lock service. acquire and release are called one after another, on a thread of its own; renew
    on another thread, at a third of the lease.

    If `promises` has `"self_renewing": True`, the library does the renewing and the waiting. The kit then calls acquire
    once, never calls renew, and keeps no deadline. It learns of a loss from `Acquire.lose`, `Setup.lose` or `is_held`.
    """

    promises: ClassVar[Mapping[str, Any]] = {}
    """What this lock promises otherwise than its service: `{"shared": True}` (`fencepost explain promises` has the words)."""

    thread_bound: ClassVar[bool] = False
    """If it is true, renew and is_held are called on the thread that called acquire."""

    def __init__(self, setup: Setup) -> None:
        self.setup = setup

    def acquire(self, ask: Acquire) -> Optional[Held]:
        """Returns None if another client holds the lock. The kit retries until the wait is over, unless the lock promises `waits`."""
        raise NotImplementedError

    def renew(self, held: Held) -> bool:
        """Prolongs it by its ttl; False if it is over. A client without this method is never renewed."""
        raise NotImplementedError

    def release(self, held: Held) -> Optional[int]:
        """Whether it was still held, as a bool or as a count such as Redis's 1 or 0; None where the lock does not say."""
        raise NotImplementedError

    def is_held(self, held: Held) -> bool:
        """Whether a self-renewing library believes that it holds the grant. The kit calls this from other threads:
        before each claim and store access, and every 50 ms. Omit it if the library reports a loss by callback."""
        raise NotImplementedError

    def lease_left(self, held: Held) -> Optional[float]:
        """For how long the library considers the grant valid. The kit asks after the acquire and after each renewal,
        and then uses this deadline instead of its own."""
        return None

    def cancel(self, ask: Acquire) -> None:
        """Interrupts the call of acquire that was given `ask`, if the lock promises `cancellable`. It runs on another
        thread. The acquire then returns None, or its grant if that came first."""

    def close(self) -> None:
        """The run is over."""


class AsyncLock:
    """As Lock, for a library of coroutines. All clients of a worker share one event loop.

    If `promises` has `"cancellable": True`, the kit cancels an acquire by cancelling its task.
    """

    promises: ClassVar[Mapping[str, Any]] = {}

    def __init__(self, setup: Setup) -> None:
        self.setup = setup

    async def acquire(self, ask: Acquire) -> Optional[Held]:
        raise NotImplementedError

    async def renew(self, held: Held) -> bool:
        raise NotImplementedError

    async def release(self, held: Held) -> Optional[int]:
        raise NotImplementedError

    async def is_held(self, held: Held) -> bool:
        raise NotImplementedError

    async def lease_left(self, held: Held) -> Optional[float]:
        return None

    async def close(self) -> None:
        pass


def choose(params: Mapping[str, Any], name: str, choices: Mapping[str, Choice], default: Choice) -> Choice:
    """Returns the choice that the parameter `name` selects, or the default if it is absent or empty."""
    value = params.get(name)
    if not value:
        return default
    if not isinstance(value, str) or value not in choices:
        raise ValueError(f"unknown {name} {value!r}; use one of {', '.join(filter(None, choices))}")
    return choices[value]
