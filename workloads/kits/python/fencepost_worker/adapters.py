"""Base classes for libraries that have no acquire and release of their own."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from concurrent.futures import Future
from contextlib import suppress
from threading import Event, Thread
from time import monotonic, sleep
from typing import Any, ClassVar, Protocol

from .lock import Acquire, Held, Lock, Setup

SETTLING = 0.03
"""Seconds after a refusal in which an elector may still follow it with a takeover."""


class WorkError(Exception):
    """What `work` raises in the case `work-throws`."""


class Work(Protocol):
    def __call__(self, held: Held | None = None) -> None:
        """Reports the grant, and returns when it is to be released. The default grant has the requested lease."""


class CallbackLock(Lock):
    """A lock that runs a callback or a block while it is held."""

    _throws = False
    """Whether the next release ends its work with an exception."""

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self._sections: dict[str, list[tuple[Event, Future[Any]]]] = {}  # of each key, with a nested one last

    def with_lock(self, ask: Acquire, work: Work) -> object:
        """Calls `work` under the lock, or returns without calling it if another client holds the lock.
        Each call has a thread of its own."""
        raise NotImplementedError

    def acquire(self, ask: Acquire) -> Held | None:
        granted: Future[Held | None] = Future()
        ended: Future[Any] = Future()
        leave = Event()

        def work(held: Held | None = None) -> None:
            self._sections.setdefault(ask.key, []).append((leave, ended))
            granted.set_result(held or Held(ttl=ask.ttl))
            leave.wait()
            if self._throws:
                self._throws = False
                raise WorkError("the work under the lock has failed")

        def run() -> None:
            try:
                self.with_lock(ask, work)
                (ended if granted.done() else granted).set_result(None)
            except Exception as e:  # noqa: BLE001 (acquire or release raises it)
                (ended if granted.done() else granted).set_exception(e)
            ask.lose("with_lock has ended")

        Thread(target=run, daemon=True).start()
        return granted.result()

    def release(self, held: Held) -> None:
        if self._sections.get(held.key):
            leave, ended = self._sections[held.key].pop()
            leave.set()
            with suppress(WorkError):
                ended.result()


class Campaign:
    """What an elector reports about one candidacy. Any thread may call these methods."""

    def __init__(self, ask: Acquire) -> None:
        self._ask = ask
        self._held: Held | None = None
        self._elected, self._over = Event(), Event()
        self._has_requests = False
        self._refused_at: float | None = None

    def started(self, held: Held | None = None) -> None:
        """The candidate has started leading. The default grant has the requested lease."""
        self._held = held or Held(ttl=self._ask.ttl)
        self._elected.set()

    def stopped(self, reason: str = "stopped leading") -> None:
        if self._elected.is_set():
            self._ask.lose(reason)
            self._over.set()

    def requesting(self) -> None:
        """Optional. The elector is about to send a request, so a wait that ends now has an unknown outcome."""
        self._has_requests, self._refused_at = True, None

    def refused(self) -> None:
        """The elector has seen another leader. Without this call, a wait that ends has an unknown outcome."""
        self._has_requests, self._refused_at = True, monotonic()

    def _is_refused(self) -> bool:
        refused_at = self._refused_at
        return refused_at is not None and monotonic() - refused_at > SETTLING


class Elector(Lock):
    """A leader elector, which reports by callbacks when it starts and stops leading."""

    promises: ClassVar[Mapping[str, Any]] = {"self_renewing": True}

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self._terms: dict[str, list[tuple[Event, Future[Any]]]] = {}  # of each key, with a nested one last

    def start(self, ask: Acquire, campaign: Campaign) -> Callable[[], object]:
        """Starts a candidate in the background. Returns a function that stops it, and waits until it has resigned."""
        raise NotImplementedError

    def acquire(self, ask: Acquire) -> Held | None:
        campaign, end = Campaign(ask), monotonic() + ask.wait
        stop = self.start(ask, campaign)
        while not campaign._elected.is_set():
            late, is_refused = monotonic() - end, campaign._is_refused()
            patience = self.setup.timeout if campaign._has_requests else (ask.ttl or self.setup.timeout) / 4
            if (is_refused and late >= 0) or late > patience or ask.cancelled.is_set():
                stop()
                if is_refused and not campaign._elected.is_set():
                    return None
                raise TimeoutError("the candidate was stopped, and may have been elected")
            sleep(0.005)
        resigned: Future[Any] = Future()

        def resign() -> None:
            campaign._over.wait()  # a deposed candidate is stopped too, or it could be elected again unasked
            try:
                resigned.set_result(stop())
            except Exception as e:  # noqa: BLE001 (release raises it)
                resigned.set_exception(e)

        Thread(target=resign, daemon=True).start()
        self._terms.setdefault(ask.key, []).append((campaign._over, resigned))
        return campaign._held

    def release(self, held: Held) -> None:
        if self._terms.get(held.key):
            over, resigned = self._terms[held.key].pop()
            over.set()
            resigned.result()
