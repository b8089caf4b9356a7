"""A Fencepost worker for a leader elector on a Kubernetes Lease.

To test your own elector, use it in place of `Elector`. `self.setup.params["kubeconfig"]` is the text of a kubeconfig.
`fencepost explain leader-election` is the guide. Times are in seconds.
"""

from __future__ import annotations

import math
import secrets
from collections.abc import Mapping
from contextlib import suppress
from http.client import HTTPException
from threading import Event, Thread
from time import monotonic, sleep
from typing import ClassVar

from fencepost_worker import Acquire, Held, Lock, Setup, run
from kubernetes_api import Leases, lease_name


class Elector:
    """The library under test. It campaigns for one term, and renews the Lease in the background."""

    def __init__(self, leases: Leases, name: str, duration: int) -> None:
        self.leases, self.name, self.duration = leases, name, duration
        self.identity = secrets.token_hex(4)
        self.deadline = 0.0
        self.stopped = Event()

    def campaign(self, timeout: float) -> int | None:
        """Returns the term, which is a fencing token, or None if another candidate still leads after `timeout`."""
        until = monotonic() + timeout
        while True:
            sent = monotonic()
            term = self.leases.acquire(self.name, self.identity, self.duration)
            if term is not None:
                self.extend(sent)
                Thread(target=self.keep_renewing, daemon=True).start()
                return term
            if monotonic() >= until:
                return None
            sleep(max(0.0, min(self.duration / 10, until - monotonic())))

    def extend(self, sent: float) -> None:
        """A rival may count from the moment the request was sent. The margin allows for clocks that drift."""
        self.deadline = sent + 0.8 * self.duration

    def keep_renewing(self) -> None:
        while not self.stopped.wait(self.duration / 4) and self.is_leader():
            sent = monotonic()
            with suppress(OSError, HTTPException):
                if self.leases.renew(self.name, self.identity) and self.is_leader():
                    self.extend(sent)
                else:
                    self.stopped.set()

    def is_leader(self) -> bool:
        """The term ends at the deadline, even if a renewal is still waiting for its response."""
        if monotonic() >= self.deadline:
            self.stopped.set()
        return not self.stopped.is_set()

    def resign(self) -> bool:
        self.stopped.set()
        return self.leases.release(self.name, self.identity)


class Leader(Lock):
    """The worker. It reports what the elector believes, and must add no deadline or retry of its own."""

    promises: ClassVar[Mapping[str, bool]] = {"fence": True, "self_renewing": True}

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.leases = Leases(setup.params["kubeconfig"], setup.timeout)

    def acquire(self, ask: Acquire) -> Held | None:
        elector = Elector(self.leases, lease_name(ask.key), math.ceil(ask.ttl or 1))
        term = elector.campaign(ask.wait)
        return None if term is None else Held(elector.identity, fence=term, ttl=elector.duration, handle=elector)

    def is_held(self, held: Held) -> bool:
        """If your elector has an on-stopped-leading callback instead, call `ask.lose` from it and remove this method."""
        elector: Elector = held.handle
        return elector.is_leader()

    def release(self, held: Held) -> bool:
        elector: Elector = held.handle
        return elector.resign()


if __name__ == "__main__":
    run(Leader)
