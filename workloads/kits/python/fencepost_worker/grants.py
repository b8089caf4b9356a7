"""Grants from their answer to their end: renewed by the watchdog, given up at their own deadline."""

from __future__ import annotations

import math
import traceback
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from threading import Condition, Thread
from time import monotonic
from typing import Any, Callable, Optional

from .alarm import wait_until
from .lines import Lines
from .lock import Held, NoEffect
from .monitor import Monitor


@dataclass(frozen=True)
class Rules:
    """The `params` that every worker understands (`fencepost explain worker-protocol`)."""

    watchdog: bool
    deadline_check: bool
    margin: Optional[float]
    retry: float
    self_renewing: bool = False
    cancellable: bool = False
    reentrant: bool = False
    waits: bool = False

    @staticmethod
    def of(params: Mapping[str, Any], promises: Mapping[str, Any]) -> Rules:
        margin = params.get("margin_ms")
        return Rules(
            watchdog=params.get("watchdog", True),
            deadline_check=params.get("deadline_check", True),
            margin=None if margin is None else margin / 1000,
            retry=params.get("retry_ms", 20) / 1000,
            self_renewing=bool(promises.get("self_renewing")),
            cancellable=bool(promises.get("cancellable")),
            reentrant=bool(promises.get("reentrant")),
            waits=bool(promises.get("waits")),
        )


class Grant:
    def __init__(self, held: Held, rules: Rules, renew: Optional[Callable[[Grant], bool]]) -> None:
        self.held, self.rules = held, rules
        self.name = held.owner
        """The owner as the controller knows it."""
        self.library_deadline: Optional[float] = None
        self.renew = renew if rules.watchdog and held.ttl is not None else None
        self.depth = 1
        self.first = self
        """The outermost grant of a re-entrant hold."""
        self.enclosing: Optional[Grant] = None
        """The client's live grant of the same key, if this one was nested in it without a promise of re-entrance."""
        self.monitor: Optional[Monitor] = None
        self.outer_deadline = -math.inf
        """A re-entry with a shorter lease does not shorten the hold."""

    @property
    def id(self) -> tuple[str, str]:
        return self.held.key, self.name

    def extend(self, sent: float) -> None:
        """The lease counts from the sending of what was answered ok, and is over for us a little before its end."""
        ttl = math.inf if self.held.ttl is None or self.rules.self_renewing else self.held.ttl
        margin = self.rules.margin if self.rules.margin is not None else ttl * 0.05 + 0.01
        end = sent + ttl - margin if self.library_deadline is None else self.library_deadline
        self.deadline = math.inf if math.isinf(ttl) else max(self.outer_deadline, end)
        self.renew_after(sent)

    def renew_after(self, sent: float) -> None:
        self.renew_at = math.inf if self.renew is None or self.held.ttl is None else sent + self.held.ttl / 3

    def claim(self) -> dict[str, Any]:
        return {"key": self.held.key, "owner": self.name, "fence": self.held.fence}


def millis(ttl: Optional[float]) -> Optional[int]:
    return None if ttl is None else round(ttl * 1000)


class Grants:
    """Those that a worker believes to hold, by key and name. Its methods are called with the lock of the lines."""

    def __init__(self, lines: Lines) -> None:
        self.lines = lines
        self.live: dict[tuple[str, str], Grant] = {}
        self.last_owners: dict[str, str] = {}
        self.changed = Condition(lines.lock)
        self.wakes = math.inf
        self.renewals = ThreadPoolExecutor(256)
        Thread(target=self.keep, daemon=True).start()

    def name(self, grant: Grant, previous: Optional[Grant], client: int) -> None:
        """Tells apart clients that have one owner, unless that makes them one holder of a re-entrant lock.
        `previous` is the client's last grant of this key."""
        key, owner = grant.held.key, grant.held.owner
        if previous is not None and previous.held.owner == owner:
            grant.name = previous.name
        elif self.last_owners.get(key) == owner and not grant.rules.reentrant:
            grant.name = f"{owner}#{client}"
        self.last_owners[key] = owner

    def add(self, grant: Grant) -> None:
        before = self.live.get(grant.id)
        if before is not None:  # taken once more by its holder
            grant.depth += before.depth
            grant.first = before.first
            grant.outer_deadline = before.deadline
            grant.deadline = max(grant.deadline, before.deadline)
        self.live[grant.id] = grant
        if min(grant.renew_at, grant.deadline) < self.wakes:
            self.changed.notify()

    def give_back(self, id: tuple[str, str]) -> None:
        """Not claimed any more, once it is given back as often as it was taken."""
        grant = self.live.get(id)
        if grant is not None:
            grant.depth -= 1
            if grant.depth == 0:
                del self.live[id]

    def lose(self, id: tuple[str, str], reason: str, after: Optional[int] = None) -> None:
        grant = self.live.pop(id, None)
        if grant is not None:
            after = self.lines.last_read if after is None else after
            self.lines.say(event="lost", reason=reason, after=after, **grant.claim())

    def is_live(self, grant: Grant) -> bool:
        """Whether its hold continues. A later hold may have the same owner."""
        current = self.live.get(grant.id)
        return current is not None and current.first is grant.first

    def lose_grant(self, grant: Grant, reason: str, after: Optional[int] = None) -> None:
        if self.is_live(grant):
            self.lose(grant.id, reason, after)

    def monitor(self, grant: Grant, is_held: Callable[[], bool], after: int) -> None:
        grant.monitor = Monitor(self.lines, is_held, lambda at: self.lose_grant(grant, "is_held is false", at), after)
        grant.monitor.start(lambda: self.live.get(grant.id) is grant)

    def sweep(self) -> None:
        for id, grant in list(self.live.items()):
            if monotonic() >= grant.deadline:
                self.lose(id, "deadline")

    def keep(self) -> None:
        """Runs for ever. A renewal that hangs keeps no deadline from being noticed."""
        with self.changed:
            while True:
                self.sweep()
                for grant in self.live.values():
                    if monotonic() >= grant.renew_at:
                        grant.renew_at = math.inf
                        self.renewals.submit(self.renew, grant)
                self.wakes = min((min(g.renew_at, g.deadline) for g in self.live.values()), default=math.inf)
                wait_until(self.changed, self.wakes)

    def renew(self, grant: Grant) -> None:
        sent, after = monotonic(), self.lines.last_read
        ok: Optional[bool] = None
        over = False
        try:
            assert grant.renew is not None, "keep() renews no other"
            ok = grant.renew(grant)
            over = not ok
        except NoEffect:
            ok = False
        except Exception:  # an answer that did not come extends nothing
            traceback.print_exc()
        with self.changed:
            if self.live.get(grant.id) is not grant:
                return  # released or lost meanwhile
            if ok:
                grant.extend(sent)
            else:
                grant.renew_after(sent)
            self.lines.say(event="renew", ok=ok, ttl_ms=millis(grant.held.ttl) if ok else None, after=after, **grant.claim())
            if over:
                self.lose(grant.id, "not-held")
            self.changed.notify()
