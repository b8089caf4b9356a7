"""Measures the memory of a whole tree of processes."""

import resource
from collections.abc import Callable, Iterator

from .sampling import Process, with_samples


def peak_bytes(samples: Iterator[list[Process]]) -> int:
    """The highest sum of resident sizes. A shared page counts once for each process."""
    pages = (sum(process.resident_pages for process in sample) for sample in samples)
    return max(pages, default=0) * resource.getpagesize()


def with_peak_memory[Outcome](work: Callable[[], Outcome]) -> tuple[Outcome, int]:
    """Calls `work`, and also returns the most bytes that this process's descendants used together meanwhile."""
    return with_samples(work, peak_bytes)
