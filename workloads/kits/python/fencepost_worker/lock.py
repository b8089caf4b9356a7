"""What the author of a worker writes, and what it is given. Every time is in seconds."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Callable, ClassVar, Optional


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
    """The lease that will be asked for; None where the service has none."""
    timeout: float
    """The longest that one call to the service may take."""
    worker: int
    client: int
    seed: int
    lose: Callable[[str], None] = field(repr=False)
    """To be called, from any thread, once the service told that what this client holds is over: with the reason."""

    def address(self, server: int = 0) -> tuple[str, int]:
        host, port = self.endpoints[server].rsplit(":", 1)
        return host.strip("[]"), int(port)


def _nothing() -> None:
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


@dataclass
class Held:
    """A grant."""

    owner: str
    """No other grant has it, but one of this lock to the same client while it has it: that is one grant, taken twice."""
    fence: Optional[int] = None
    ttl: Optional[float] = None
    """The lease as granted, which counts from the call of acquire; None: it has none."""
    handle: Any = None
    """Whatever renew and release need."""
    key: str = field(default="", init=False)


class Lock:
    """One caller of a lock service. acquire and release are called one after another, on a thread of its own; renew
    on another thread, at a third of the lease."""

    promises: ClassVar[Mapping[str, Any]] = {}
    """What this lock promises otherwise than its service: `{"shared": True}` (docs/guides/adding-a-system.md has the words)."""

    def __init__(self, setup: Setup) -> None:
        self.setup = setup

    def acquire(self, ask: Acquire) -> Optional[Held]:
        """None while another has it: the kit asks again until the time to wait is over."""
        raise NotImplementedError

    def renew(self, held: Held) -> bool:
        """Prolongs it by its ttl; False if it is over. A client without this method is never renewed."""
        raise NotImplementedError

    def release(self, held: Held) -> Optional[bool]:
        """Whether it was still held; None where the lock does not say."""
        raise NotImplementedError

    def close(self) -> None:
        """The run is over."""


class AsyncLock:
    """As Lock, for a library of coroutines. All clients of a worker share one event loop."""

    promises: ClassVar[Mapping[str, Any]] = {}

    def __init__(self, setup: Setup) -> None:
        self.setup = setup

    async def acquire(self, ask: Acquire) -> Optional[Held]:
        raise NotImplementedError

    async def renew(self, held: Held) -> bool:
        raise NotImplementedError

    async def release(self, held: Held) -> Optional[bool]:
        raise NotImplementedError

    async def close(self) -> None:
        pass
