"""The two streams of a worker, and what one lock keeps in order: lines go out as what they speak of changes."""

from __future__ import annotations

import json
import os
from threading import RLock
from typing import Any

MARK = b" \t \t"
"""Tells the lines of the protocol from whatever else the program prints."""
LONGEST_ERROR = 4096
"""Keeps a line within the protocol's limit. The controller masks secrets first, and then keeps less than this."""


class Lines:
    def __init__(self, out: int) -> None:
        self.out = out
        self.lock = RLock()
        self.last_read = 0
        """Id of the last request that was read: the only clock of a worker."""

    def say(self, **line: Any) -> None:
        if "error" in line:
            line["error"] = line["error"][:LONGEST_ERROR]
        data = MARK + json.dumps(line, separators=(",", ":")).encode() + b"\n"
        with self.lock:
            while data:
                data = data[os.write(self.out, data) :]
