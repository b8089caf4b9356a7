"""In redis-py 2.9, a takeover that comes late is refused, but overwrites the new holder's expiry with a past time.

    pip install redis==2.9.1
    redis-server --bind 127.0.0.1 --port 7001 --save "" &
    python3 redis_py_late_takeover.py 7001

The exit code is 1 if the bug shows.
"""

import sys
import uuid
from time import sleep
from typing import Any
from unittest.mock import patch

import redis

NAME = f"reproduction-{uuid.uuid4().hex}"
a, others = (redis.StrictRedis("127.0.0.1", int(sys.argv[1])) for _ in range(2))


def late_getset(name: str, expiry: float) -> Any:
    """While A's request is on its way, B takes the lock over for a minute."""
    sleep(1.1)
    assert others.lock(NAME, timeout=60).acquire(blocking=False)
    return others.getset(name, expiry)


assert others.lock(NAME, timeout=1).acquire(blocking=False)  # This holder crashes.
sleep(1.1)
with patch.object(a, "getset", late_getset):
    assert not a.lock(NAME, timeout=1).acquire(blocking=False)
if others.lock(NAME, timeout=1).acquire(blocking=False):
    sys.exit("BUG: C got the lock at the start of B's lease of a minute.")
print("C was refused.")
