"""The leader elector of the official Kubernetes client for Python, on a Lease.

The library campaigns until it wins and leads until it fails. The worker protocol needs a campaign that can time out and
a leader that can resign, so this adapter adds those two. It adds no timeout to a request and no deadline to a term.
"""

from __future__ import annotations

import json
import math
import secrets
from collections.abc import Mapping
from concurrent.futures import Future
from threading import Event, Thread
from time import monotonic
from typing import Any, ClassVar

from fencepost_worker import Acquire, Held, Lock, Setup, run
from kubernetes import config
from kubernetes.leaderelection.electionconfig import Config
from kubernetes.leaderelection.leaderelection import LeaderElection
from kubernetes.leaderelection.resourcelock.leaselock import LeaseLock

RETRY_PERIOD = 1
"""Seconds. The library accepts no shorter period."""


class Stopped(Exception):
    """Ends `LeaderElection.run` between two attempts."""


class Term:
    """One call of `LeaderElection.run`, on a thread of its own."""

    def __init__(self, ask: Acquire, name: str, identity: str, previous: Term | None) -> None:
        self.ask, self.until = ask, monotonic() + ask.wait
        self.seconds = math.ceil(ask.ttl or 0)
        self.elected: Future[bool] = Future()
        self.resigned = Event()
        self.lock = LeaseLock(name, "default", identity)
        settings = Config(self.lock, self.seconds, self.seconds * 2 / 3, RETRY_PERIOD, self.on_started, self.on_stopped)
        self.election: Any = LeaderElection(settings)
        if previous:  # A candidate that gave up would otherwise forget for how long the Lease has been unchanged.
            self.election.observed_record = previous.election.observed_record
            self.election.observed_time_milliseconds = previous.election.observed_time_milliseconds
        self.library_attempt = self.election.try_acquire_or_renew
        self.election.try_acquire_or_renew = self.attempt
        Thread(target=self.run, daemon=True).start()

    def on_started(self) -> None:
        self.elected.set_result(True)

    def on_stopped(self) -> None:
        self.ask.lose("onstopped_leading")

    def attempt(self) -> bool:
        if self.resigned.is_set():
            raise Stopped
        succeeded: bool = self.library_attempt()
        if succeeded and self.resigned.is_set():  # This renewal began before the release, and may have undone it.
            self.resign()
            raise Stopped
        if not succeeded and not self.elected.done() and monotonic() + RETRY_PERIOD > self.until:
            self.resigned.wait(self.until - monotonic())
            raise Stopped
        return succeeded

    def run(self) -> None:
        try:
            self.election.run()
        except Stopped:
            if not self.elected.done():
                self.elected.set_result(False)
        except Exception as error:  # noqa: BLE001
            # A connection error leaves run() without the callback. It would end a real program, and so its term.
            if self.elected.done():
                self.ask.lose(f"run() raised {type(error).__name__}")
            else:
                self.elected.set_exception(error)

    def resign(self) -> None:
        """Clears the holder, as client-go's ReleaseOnCancel does."""
        self.resigned.set()
        lock = LeaseLock(self.lock.name, self.lock.namespace, self.lock.identity)
        while True:
            found, record = lock.get(lock.name, lock.namespace)
            if not found:
                raise record
            if record.holder_identity != lock.identity:
                return
            record.holder_identity = None
            if lock.update(lock.name, lock.namespace, record):
                return


class PythonElector(Lock):
    promises: ClassVar[Mapping[str, object]] = {"self_renewing": True, "fence": False, "min_ttl": "3s"}

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        config.load_kube_config_from_dict(json.loads(setup.params["kubeconfig"]))
        self.terms: dict[str, Term] = {}

    def acquire(self, ask: Acquire) -> Held | None:
        identity = secrets.token_hex(4)
        term = self.terms[ask.key] = Term(ask, ask.key.lower(), identity, self.terms.get(ask.key))
        return Held(identity, ttl=term.seconds, handle=term) if term.elected.result() else None

    def release(self, held: Held) -> None:
        held.handle.resign()


if __name__ == "__main__":
    run(PythonElector)
