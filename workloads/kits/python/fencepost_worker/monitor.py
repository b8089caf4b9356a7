"""Asks a self-renewing library whether it still holds a grant, without blocking the rest of the worker."""

from __future__ import annotations

import sys
import traceback
from collections.abc import Callable, Sequence
from threading import Condition, Event, Thread
from time import monotonic

from .alarm import alarm_at, wait_until
from .lines import Lines
from .lock import NoEffect

INTERVAL = 0.05
"""Seconds between two calls of `is_held` while no ping arrives."""
PATIENCE = 0.1
"""Seconds that a ping waits for `is_held`. After that the grant is left out of the ping's claims."""


class Monitor:
    """Polls `is_held` for one grant on a thread of its own.

    A claim must rest on a call that began after the ping was read. A cached result would make a worker that was
    paused claim a lock that its library knows to be lost.
    """

    def __init__(self, lines: Lines, is_held: Callable[[], bool], lose: Callable[[int], None], after: int) -> None:
        self.lines, self.is_held, self.lose = lines, is_held, lose
        self.confirmed = after
        """The last request that was read before a call that returned true."""
        self.checked = after
        """The same for a call with any outcome."""
        self.calling_since: float | None = None
        self.wake = Event()
        self.progress = Condition(lines.lock)

    def start(self, is_live: Callable[[], bool]) -> None:
        Thread(target=self.poll, args=(is_live,), daemon=True).start()

    def poll(self, is_live: Callable[[], bool]) -> None:
        logged = False
        while True:
            with alarm_at(monotonic() + INTERVAL, self.wake.set):
                self.wake.wait()
            with self.progress:
                self.wake.clear()
                if not is_live():
                    self.checked = sys.maxsize  # no ping waits for this monitor again
                    self.progress.notify_all()
                    return
                after, self.calling_since = self.lines.last_read, monotonic()
            try:
                self.check()
            except NoEffect:
                if not logged:
                    traceback.print_exc()
                logged = True
            with self.progress:
                self.checked, self.calling_since = after, None
                self.progress.notify_all()

    def check(self) -> None:
        """Calls `is_held` on this thread, and reports the loss if it returns false."""
        after = self.lines.last_read
        try:
            held = self.is_held()
        except Exception as e:
            raise NoEffect(f"is_held failed: {type(e).__name__}: {e}") from e
        with self.progress:
            if held:
                self.confirmed = max(self.confirmed, after)
            else:
                self.lose(self.confirmed)

    def wait(self, ping: int, until: float) -> None:
        """Waits for a call that began after `ping` was read, unless the current call is already slow."""
        with self.progress:
            while self.checked < ping:
                end = until if self.calling_since is None else min(until, self.calling_since + PATIENCE)
                if not wait_until(self.progress, end):
                    return


def refresh(monitors: Sequence[Monitor], ping: int) -> None:
    """Has every monitor ask its library, and waits for them for at most PATIENCE."""
    until = monotonic() + PATIENCE
    for monitor in monitors:
        monitor.wake.set()
    for monitor in monitors:
        monitor.wait(ping, until)
