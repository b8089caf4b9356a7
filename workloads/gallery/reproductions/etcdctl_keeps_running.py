"""`etcdctl lock` keeps its command running after its lease has ended and another client has the lock.

    python3 etcdctl_keeps_running.py 127.0.0.1:2379    # the address of an etcd server

The exit code is 1 if the bug shows.
"""

import subprocess
import sys
import uuid

ETCDCTL, NAME = ["etcdctl", "--endpoints", sys.argv[1]], uuid.uuid4().hex
WORK = "echo started; sleep 15; echo finished"

with subprocess.Popen([*ETCDCTL, "lock", "--ttl", "3", NAME, "--", "sh", "-c", WORK], stdout=subprocess.PIPE) as a:
    assert a.stdout and a.stdout.readline()
    key = subprocess.check_output([*ETCDCTL, "get", "--prefix", "--keys-only", NAME], text=True).strip()
    subprocess.check_call([*ETCDCTL, "lease", "revoke", key.split("/")[1]])  # as if it had expired in an outage
    subprocess.check_call([*ETCDCTL, "lock", NAME, "--", "echo", "B holds the lock."])
    if a.stdout.readline() and a.wait() == 0:
        sys.exit("BUG: A's command ran to its end, and etcdctl reported success.")
print("A noticed the loss.")
