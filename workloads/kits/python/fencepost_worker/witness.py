"""The fenced store that Fencepost serves: JSON lines over TCP."""

from __future__ import annotations

import json
import select
import socket
from typing import Any, BinaryIO, Optional

from .lock import NoEffect


def is_readable(sock: socket.socket) -> bool:
    poll = select.poll()  # select.select fails on a descriptor above 1023
    poll.register(sock, select.POLLIN)
    return bool(poll.poll(0))


class Witness:
    """One connection, opened when it is needed, dropped after an answer that did not come. Without an address it is the
    store `none`, which keeps nothing."""

    def __init__(self, addr: str, timeout: float) -> None:
        self.addr, self.timeout = addr, timeout
        self.sock: Optional[socket.socket] = None
        self.file: Optional[BinaryIO] = None

    def open(self) -> None:
        """After this only the write to the socket is left."""
        if self.sock is not None and is_readable(self.sock):
            self.drop()  # closed by the other side meanwhile
        if self.sock is not None or not self.addr:
            return
        host, port = self.addr.rsplit(":", 1)
        try:
            self.sock = socket.create_connection((host.strip("[]"), int(port)), self.timeout)
        except OSError as e:
            raise NoEffect(f"connect to the store: {e}") from e
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.sock.makefile("rb")

    def drop(self) -> None:
        if self.file is not None and self.sock is not None:
            self.file.close()
            self.sock.close()
        self.sock = self.file = None

    def ask(self, **request: Any) -> dict[str, Any]:
        """On the connection as open() left it."""
        if self.sock is None or self.file is None:
            return {}
        try:
            self.sock.sendall(json.dumps(request, separators=(",", ":")).encode() + b"\n")
            line = self.file.readline()
            if not line.endswith(b"\n"):
                raise ConnectionResetError("the store closed the connection")
        except OSError:
            self.drop()
            raise
        answer: dict[str, Any] = json.loads(line)
        if not answer["ok"]:
            raise NoEffect(answer.get("error", "refused by the store"))
        return answer
