"""A walrus wait cannot be limited. It lasts for as long as the lock is held.

    pip install walrus==0.8.1 redis==3.5.3
    redis-server --bind 127.0.0.1 --port 7001 --save "" &
    python3 walrus_unbounded_wait.py 7001

The exit code is 1 if the limit shows.
"""

import inspect
import sys
import uuid
from time import monotonic

import walrus

database, name = walrus.Database("127.0.0.1", int(sys.argv[1])), f"reproduction-{uuid.uuid4().hex}"
assert database.lock(name, ttl=5000).acquire()
waiter, started = database.lock(name, ttl=1000), monotonic()
waiter.acquire(block=True)
if list(inspect.signature(waiter.acquire).parameters) == ["block"]:
    sys.exit(f"acquire() takes no timeout, and waited for the holder's whole lease: {monotonic() - started:.1f} s.")
print("acquire() takes more than `block`.")
