"""Timed waits that a jump of the wall clock cannot prolong.

Some builds of Python, such as conda-forge's, measure the timeouts of `threading` on the wall clock. If the kit
overslept after a clock fault, the lock under test would be blamed. So its threads wait without a timeout, and an
alarm wakes them.
"""

from __future__ import annotations

import heapq
import math
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache
from selectors import EVENT_READ, DefaultSelector
from threading import Condition, Lock, Thread
from time import monotonic

LONGEST_SLEEP = 3600.0


@dataclass(order=True)
class Alarm:
    due: float
    ring: Callable[[], object] | None = field(compare=False)
    """It is None once the alarm is cancelled."""


class AlarmThread:
    def __init__(self) -> None:
        self.mutex = Lock()
        self.alarms: list[Alarm] = []
        self.wakeup = os.eventfd(0)
        Thread(target=self.run, daemon=True).start()

    def add(self, alarm: Alarm) -> None:
        with self.mutex:
            heapq.heappush(self.alarms, alarm)
            is_first = self.alarms[0] is alarm
        if is_first:
            os.eventfd_write(self.wakeup, 1)

    def run(self) -> None:
        selector = DefaultSelector()
        selector.register(self.wakeup, EVENT_READ)
        while True:
            with self.mutex:
                left = self.alarms[0].due - monotonic() if self.alarms else math.inf
                ring = heapq.heappop(self.alarms).ring if left <= 0 else None

            if ring is not None:
                ring()
            elif left > 0 and selector.select(min(left, LONGEST_SLEEP)):
                os.eventfd_read(self.wakeup)


@cache
def alarm_thread() -> AlarmThread:
    return AlarmThread()


@contextmanager
def alarm_at(due: float, ring: Callable[[], object]) -> Iterator[None]:
    """Calls `ring` on another thread at the monotonic time `due`, unless the block has ended by then."""
    alarm = Alarm(due, ring)
    if math.isfinite(due):
        alarm_thread().add(alarm)
    try:
        yield
    finally:
        alarm.ring = None


def wait_until(condition: Condition, due: float) -> bool:
    """Waits on a condition whose lock the caller holds. Returns false if the monotonic time `due` has come."""

    def notify() -> None:
        with condition:
            condition.notify_all()

    with alarm_at(due, notify):
        condition.wait()
    return monotonic() < due
