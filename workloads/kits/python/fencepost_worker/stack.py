"""The operation `stack`: where the threads and tasks of this worker are waiting. It never reads a variable."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from types import FrameType
from typing import Any

from .settle import tasks

KIT = os.path.dirname(__file__) + os.sep
STANDARD_LIBRARY = os.path.dirname(os.__file__) + os.sep
NETWORK_MODULES = ("socket.py", "ssl.py", "streams.py")


def stacks(clients: dict[int | None, int]) -> list[dict[str, Any]]:
    """One entry for each thread or task that is in the code of the lock. `clients` maps thread ids to client numbers."""
    described = []
    for thread, frame in sys._current_frames().items():
        described.append(describe(list(callers(frame))))
        if thread in clients:
            described[-1]["client"] = clients[thread]
    described += [describe(list(awaited(task.get_coro()))[::-1]) for task in tasks()]
    return [stack for stack in described if stack["frames"]]


def callers(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


def awaited(coroutine: Any) -> Iterator[FrameType]:
    """The frames of a suspended coroutine, outermost first."""
    while frame := getattr(coroutine, "cr_frame", None) or getattr(coroutine, "gi_frame", None):
        yield frame
        coroutine = getattr(coroutine, "cr_await", None) or getattr(coroutine, "gi_yieldfrom", None)


def is_standard(file: str) -> bool:
    return file.startswith("<") or (file.startswith(STANDARD_LIBRARY) and "-packages" not in file)


def function_name(frame: FrameType) -> str:
    """A lambda or a comprehension is named after the function that contains it."""
    parts = frame.f_code.co_qualname.split(".")
    return next((part for part in reversed(parts) if part.isidentifier()), frame.f_code.co_name)


def describe(frames: list[FrameType]) -> dict[str, Any]:
    calls = [(frame.f_code.co_filename, frame.f_lineno or 0, function_name(frame)) for frame in frames]
    return {
        "io": any(is_standard(file) and file.endswith(NETWORK_MODULES) for file, _, _ in calls),
        "frames": [
            {"file": file, "line": line, "function": function}
            for file, line, function in calls
            if not is_standard(file) and not file.startswith(KIT)
        ],
    }
