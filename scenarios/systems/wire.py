"""A connection that notices at once when the other side ends it."""

import queue
import socket
from contextlib import suppress
from threading import Lock, Thread

from fencepost_worker import NoEffect


class Wire:
    """`read(wire)` reads one answer from `wire.file`; `closed(reason)` is called when there are no more."""

    def __init__(self, setup, read, closed):
        self.timeout, self.answers = setup.timeout, queue.SimpleQueue()
        self.turn = Lock()  # the watchdog asks on a thread of its own
        self.ended, self.ending, self.closed = False, Lock(), closed
        try:
            self.sock = socket.create_connection(setup.address(), setup.timeout)
        except OSError as e:
            raise NoEffect(f"connect: {e}") from e
        self.sock.settimeout(None)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # A server may end the session during a partition, and its reset is then lost. A probe every second draws a new
        # reset after the heal. If the probes gave up first, a server without keepalives would keep the lock for ever.
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 120)
        self.file = self.sock.makefile("rb")
        Thread(target=self.listen, args=(read,), daemon=True).start()

    def listen(self, read):
        try:
            while True:
                self.answers.put(read(self))
        except Exception as e:
            self.close()
            self.answers.put(e if isinstance(e, OSError) else ConnectionError(repr(e)))

    def exactly(self, size):
        data = self.file.read(size)
        if len(data) < size:
            raise ConnectionResetError("the server closed the connection")
        return data

    def close(self):
        """Reports the loss once, before the server frees any lock and before the caller can connect again."""
        with self.ending:
            if not self.ended:
                self.ended = True
                self.closed("connection")
        with suppress(OSError):  # it is closed already
            self.sock.shutdown(socket.SHUT_RDWR)

    def ask(self, data):
        """Sends and waits for one answer. An answer that does not come in time ends the connection."""
        with self.turn:
            if data:
                self.sock.sendall(data)
            try:
                answer = self.answers.get(timeout=self.timeout)
            except queue.Empty:
                self.close()
                raise TimeoutError("no answer in time") from None
        if isinstance(answer, Exception):
            raise answer
        return answer
