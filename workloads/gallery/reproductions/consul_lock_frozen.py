"""`consul lock` keeps its command running while its requests get no response, although another client has the lock.

    python3 consul_lock_frozen.py 127.0.0.1:8500    # the address of a Consul agent

A reaches the agent through a relay, which then stops. It takes a minute. The exit code is 1 if the bug shows.
"""

import socket
import subprocess
import sys
import uuid
from threading import Event, Thread

NAME, (HOST, PORT) = uuid.uuid4().hex, sys.argv[1].split(":")
frozen = Event()


def copy(source: socket.socket, target: socket.socket) -> None:
    while data := source.recv(65536):
        if not frozen.is_set():
            target.sendall(data)


def relay(listener: socket.socket) -> None:
    while True:
        near, far = listener.accept()[0], socket.create_connection((HOST, int(PORT)))
        for ends in (near, far), (far, near):
            Thread(target=copy, args=ends, daemon=True).start()


entrance = socket.create_server(("127.0.0.1", 0))
Thread(target=relay, args=(entrance,), daemon=True).start()
relayed, work = f"-http-addr=127.0.0.1:{entrance.getsockname()[1]}", "while echo working; do sleep 1; done"
a = subprocess.Popen(["consul", "lock", relayed, NAME, work], stdout=subprocess.PIPE, bufsize=0)
assert a.stdout and a.stdout.readline()
frozen.set()
subprocess.check_call(["consul", "lock", f"-http-addr={sys.argv[1]}", NAME, "echo B holds the lock.; sleep 10"])
a.stdout.read(65536)  # everything that A has printed so far
is_working = bool(a.stdout.readline())
a.kill()
sys.exit("BUG: A's command is still running." if is_working else 0)
