"""On etcd, tooz goes on renewing a lock after its release has failed, so the lock never expires.

    pip install 'tooz[etcd3gw]==9.2.0'
    python3 tooz_etcd_failed_release.py 127.0.0.1:2379    # the address of an etcd server

The exit code is 1 if the bug shows.
"""

import sys
import uuid
from contextlib import suppress
from time import sleep
from unittest.mock import patch

from etcd3gw.client import Etcd3Client
from etcd3gw.exceptions import ConnectionFailedError
from tooz import coordination

URL, NAME = f"etcd3+http://{sys.argv[1]}?timeout=2", uuid.uuid4().hex.encode()
a, b = coordination.get_coordinator(URL, b"a"), coordination.get_coordinator(URL, b"b")
a.start(start_heart=True)
b.start()
lock = a.get_lock(NAME)
assert lock.acquire()

# The release's only request is lost, as if its connection had been reset.
lost_request = patch.object(Etcd3Client, "transaction", side_effect=ConnectionFailedError("reset"))
with lost_request, suppress(coordination.ToozConnectionError):
    lock.release()

sleep(10)
if not b.get_lock(NAME).acquire(blocking=False):
    sys.exit("BUG: five leases after A's failed release, the lock is still taken.")
print("The lock expired.")
