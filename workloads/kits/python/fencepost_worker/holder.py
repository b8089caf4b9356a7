"""The thread on which one client acquires and releases, and to which its lock may belong."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from queue import SimpleQueue
from threading import get_ident


class HolderThread:
    def __init__(self, is_bound: bool | None) -> None:
        self.ident: int | None = None
        self.executor = ThreadPoolExecutor(1, initializer=self.started)
        self.is_bound = is_bound
        """Whether the lock's methods work only on this thread. It is None until that is known."""
        self.calls: SimpleQueue[tuple[Callable[[], bool], Future[bool]]] = SimpleQueue()

    def started(self) -> None:
        self.ident = get_ident()

    def call(self, method: Callable[[], bool]) -> bool:
        """Calls a method of the lock from another thread, on this one if the lock needs that."""
        return self.hand_over(method) if self.is_bound else method()

    def confirm(self, is_held: Callable[[], bool]) -> bool:
        """Calls `is_held`. Until it has returned true on another thread, only this thread's false is believed."""
        if self.is_bound is not None:
            return self.call(is_held)
        if is_held():
            self.is_bound = False
        elif self.hand_over(is_held):
            self.is_bound = True
        return self.is_bound is not None

    def hand_over(self, method: Callable[[], bool]) -> bool:
        result: Future[bool] = Future()
        self.calls.put((method, result))
        self.executor.submit(self.serve)
        return result.result()

    def serve(self) -> None:
        """Runs the calls that were handed over. A waiting acquire does that between its attempts."""
        while not self.calls.empty():
            method, result = self.calls.get()
            try:
                result.set_result(method())
            except Exception as e:  # noqa: BLE001 (the caller gets it)
                result.set_exception(e)
