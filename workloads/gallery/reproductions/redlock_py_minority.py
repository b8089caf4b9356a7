"""If one of three servers is down, redlock-py raises an error although a majority granted the lock.

    pip install redlock-py==1.0.8 redis==8.2.1
    for port in 7001 7002; do redis-server --bind 127.0.0.1 --port $port --save "" & done
    python3 redlock_py_minority.py 7001 7002 7003    # nothing listens on the last port

The exit code is 1 if the bug shows.
"""

import sys
import uuid

from redlock import MultipleRedlockException, Redlock

NAME = f"reproduction-{uuid.uuid4().hex}"
manager = Redlock([{"host": "127.0.0.1", "port": int(port)} for port in sys.argv[1:]])
try:
    manager.lock(NAME, 60_000)
except MultipleRedlockException:
    if all(server.exists(NAME) for server in manager.servers[:2]):
        sys.exit("BUG: lock() raised an error, and left its keys on a majority of the servers.")
    raise
print("The lock was granted.")
