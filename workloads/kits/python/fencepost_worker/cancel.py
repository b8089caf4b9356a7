"""The cancellation of one acquire request."""

from __future__ import annotations

import traceback
from collections.abc import Callable
from threading import Event, Lock, Thread
from time import monotonic
from typing import Any

from .alarm import alarm_at
from .lock import NoEffect
from .settle import settled


class Cancellation:
    def __init__(self) -> None:
        self.requested = Event()
        self.mutex = Lock()
        self.interrupt: Callable[[], object] | None = None

    def request(self) -> None:
        """Never blocks, because the thread that reads requests calls it."""
        with self.mutex:
            self.requested.set()
            interrupt, self.interrupt = self.interrupt, None
            if interrupt is not None:
                interrupt()

    def arm(self, interrupt: Callable[[], object] | None) -> None:
        """Sets how the call that is about to start can be interrupted."""
        with self.mutex:
            if interrupt is not None and self.requested.is_set():
                raise NoEffect("cancelled")
            self.interrupt = interrupt

    def pause(self, seconds: float) -> None:
        """Waits between two attempts. A request to cancel ends the wait."""
        is_over = Event()
        self.arm(is_over.set)
        with alarm_at(monotonic() + seconds, is_over.set):
            is_over.wait()
        self.arm(None)

    def call(self, acquire: Callable[[], Any], cancel: Callable[[], Any]) -> Any:
        """Runs a blocking acquire. A request to cancel it runs `cancel` on another thread."""

        def cancel_and_log() -> None:
            try:
                cancel()
            except Exception:  # noqa: BLE001 (the library may raise anything)
                traceback.print_exc()

        thread = Thread(target=cancel_and_log, daemon=True)
        self.arm(thread.start)
        try:
            return settled(acquire())
        finally:
            self.arm(None)
            if thread.is_alive():
                thread.join()  # a late `cancel` must not hit the client's next operation

    async def task(self, acquire: Callable[[], Any]) -> Any:
        """Awaits an acquire. A request to cancel it cancels the task."""
        import asyncio

        task = asyncio.current_task()
        assert task is not None, "settled() runs every coroutine as a task"
        self.arm(lambda: task.get_loop().call_soon_threadsafe(task.cancel))
        try:
            return await acquire()
        except asyncio.CancelledError:
            if self.requested.is_set():
                raise NoEffect("cancelled") from None
            raise
        finally:
            self.arm(None)
