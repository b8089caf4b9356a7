"""Calls of a lock client, whether they are functions or coroutines."""

from __future__ import annotations

import inspect
from functools import lru_cache
from threading import Thread
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import asyncio


@lru_cache(maxsize=None)
def _loop() -> asyncio.AbstractEventLoop:
    import asyncio  # it is slow to import, and a blocking lock never needs it

    loop = asyncio.new_event_loop()
    Thread(target=loop.run_forever, daemon=True).start()
    return loop


def settled(value: Any) -> Any:
    """The value itself, or what its coroutine returns, which runs in the worker's one event loop."""
    if inspect.iscoroutine(value):
        import asyncio

        return asyncio.run_coroutine_threadsafe(value, _loop()).result()
    return value


def tasks() -> list[asyncio.Task[Any]]:
    """The unfinished tasks of the worker's event loop, if it has one."""
    if not _loop.cache_info().currsize:
        return []
    import asyncio

    return list(asyncio.all_tasks(_loop()))
