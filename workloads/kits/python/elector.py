#!/usr/bin/env python3
"""A leader elector on Redis that renews its own lease, tested as it is.

    fencepost test --system redis -- python3 elector.py [--bug NAME] [--poll]

`--poll` makes the worker ask the elector whether it leads, instead of listening to its callback. The bugs are:

- `keeps-leading`: when renewals fail, the elector resigns before it calls `on_stop`. Resigning fails for the same reason
  as the renewals, so `on_stop` is never called.
- `leaks-on-cancel`: a campaign that is cancelled just as it wins reports no win, but keeps renewing the lease.
"""

from __future__ import annotations

import argparse
import secrets
import socket
from collections.abc import Callable, Mapping
from contextlib import suppress
from threading import Event, Thread
from time import monotonic
from typing import ClassVar

from fencepost_worker import Acquire, Held, Lock, run

IF_MINE = "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end "
TAKE = "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return redis.call('INCR', KEYS[2]) end return 0"
RENEW = IF_MINE + "return redis.call('PEXPIRE', KEYS[1], ARGV[2])"
RESIGN = IF_MINE + "return redis.call('DEL', KEYS[1])"
RETRY = 0.02


class Elector:
    """The library under test. It knows nothing about Fencepost."""

    def __init__(self, address: tuple[str, int], key: str, ttl: float, on_stop: Callable[[str], None], bug: str) -> None:
        self.address, self.key, self.ttl, self.on_stop, self.bug = address, key, ttl, on_stop, bug
        self.id = secrets.token_hex(8)
        self.stopped = Event()
        self.renewed = 0.0

    def call(self, script: str) -> int:
        words = ["EVAL", script, 2, self.key, f"{self.key}:term", self.id, round(self.ttl * 1000)]
        data = [str(word).encode() for word in words]
        with socket.create_connection(self.address, self.ttl / 5) as sock, sock.makefile("rb") as responses:
            sock.sendall(b"*%d\r\n" % len(data) + b"".join(b"$%d\r\n%s\r\n" % (len(d), d) for d in data))
            line = responses.readline().decode()
        if not line.startswith(":"):
            raise ConnectionError(line or "connection closed")
        return int(line[1:])

    def campaign(self, wait: float, cancelled: Event) -> int | None:
        """Returns the term if this elector won within `wait` seconds."""
        until = monotonic() + wait
        while True:
            self.renewed = monotonic()
            term = self.call(TAKE)
            if term:
                Thread(target=self.lead, daemon=True).start()
                return None if self.bug == "leaks-on-cancel" and cancelled.is_set() else term
            if monotonic() >= until or cancelled.wait(min(RETRY, until - monotonic())):
                return None

    def lead(self) -> None:
        while not self.stopped.wait(self.ttl / 5):
            sent = monotonic()
            with suppress(OSError):
                if not self.call(RENEW):
                    return self.stop("not-held")
                self.renewed = sent
            # One more wait and one more timeout must still fit into the lease.
            if monotonic() - self.renewed > self.ttl / 2:
                return self.step_down()

    def step_down(self) -> None:
        with suppress(OSError):
            if self.bug == "keeps-leading":
                self.call(RESIGN)
            self.stop("renewals failed")
            self.call(RESIGN)

    def stop(self, reason: str) -> None:
        self.stopped.set()
        self.on_stop(reason)

    def is_leader(self) -> bool:
        return not self.stopped.is_set()

    def resign(self) -> bool:
        self.stopped.set()
        return self.call(RESIGN) == 1


class Leader(Lock):
    """The worker. It passes on what the elector reports, and adds nothing."""

    promises: ClassVar[Mapping[str, bool]] = {"self_renewing": True, "cancellable": True}
    bug: ClassVar[str] = ""

    def on_stop(self, ask: Acquire) -> Callable[[str], None]:
        return ask.lose

    def acquire(self, ask: Acquire) -> Held | None:
        assert ask.ttl is not None, "locks on Redis have a lease"
        elector = Elector(self.setup.address(), ask.key, ask.ttl, self.on_stop(ask), self.bug)
        term = elector.campaign(ask.wait, ask.cancelled)
        return None if term is None else Held(elector.id, term, ask.ttl, elector)

    def release(self, held: Held) -> bool:
        elector: Elector = held.handle
        return elector.resign()


class PolledLeader(Leader):
    """The same for a library that has no callback."""

    def on_stop(self, ask: Acquire) -> Callable[[str], None]:
        return lambda reason: None

    def is_held(self, held: Held) -> bool:
        elector: Elector = held.handle
        return elector.is_leader()


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--bug", choices=["keeps-leading", "leaks-on-cancel"], default="")
    parser.add_argument("--poll", action="store_true")
    args = parser.parse_args()
    Leader.bug = args.bug
    run(PolledLeader if args.poll else Leader)
