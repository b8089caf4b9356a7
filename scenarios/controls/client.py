"""A correct lock client for a Redis, or for store.py beside it, and what clients with queues and permits need besides. It knows
docs/reference/worker-protocol.md and nothing else of Fencepost, by way of the kit.

The parameter `lose = "SET"` (or DEL) is no mistake but what every network does: of a worker's first fifteen such commands that took effect,
three are never answered."""

import itertools
import json
import secrets
import select
import socket
import threading
from time import monotonic, sleep

from fencepost_worker import Held, Lock, NoEffect


class Connection:
    def __init__(self, address, timeout):
        try:
            self.sock = socket.create_connection(address, timeout)
        except OSError as e:
            raise NoEffect(f"connect: {e}") from e
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.sock.makefile("rb")

    def ask(self, *commands):
        """The answers to commands that are sent at once."""
        text = ""
        for words in commands:
            text += f"*{len(words)}\r\n" + "".join(f"${len(str(w).encode())}\r\n{w}\r\n" for w in words)
        self.sock.sendall(text.encode())
        return [self.answer() for _ in commands]

    def answer(self):
        line = self.file.readline()
        if not line.endswith(b"\n"):
            raise ConnectionResetError("the server closed the connection")
        kind, rest = line[:1], line[1:-2].decode()
        if kind == b"-":
            raise RuntimeError(rest)
        if kind == b"+":
            return rest
        if kind == b":":
            return int(rest)
        if rest == "-1":
            return None
        return [self.answer() for _ in range(int(rest))] if kind == b"*" else self.file.read(int(rest) + 2)[:-2].decode()


def is_readable(sock: socket.socket) -> bool:
    poll = select.poll()  # select.select fails on a descriptor above 1023
    poll.register(sock, select.POLLIN)
    return bool(poll.poll(0))


class Right(Lock):
    """SET NX PX with a random owner and a counter for the fence in one transaction; who releases or renews must be the owner."""

    server = 0
    losable = itertools.count(1)

    def __init__(self, setup):
        super().__init__(setup)
        self.gap = setup.params.get("gap_ms", 0) / 1000
        self.own = threading.local()  # the watchdog asks on a thread of its own

    def ask(self, *commands):
        wire = getattr(self.own, "wire", None)
        if wire is None or is_readable(wire.sock):  # closed by the other side while idle
            wire = self.own.wire = Connection(self.setup.address(self.server), self.setup.timeout)
        try:
            answers = wire.ask(*commands)
            if self.are_lost(commands, answers):
                raise ConnectionResetError("the connection broke before the answer")
            return answers
        except Exception:  # what was not read yet is nobody's answer
            self.own.wire = None
            raise

    def are_lost(self, commands, answers):
        if commands[0] == ("MULTI",):
            commands, answers = commands[1:], answers[-1] or []
        if not any(words[0] == self.setup.params.get("lose") and answer in ("OK", 1) for words, answer in zip(commands, answers)):
            return False
        return next(self.losable) - self.setup.worker % 3 in (2, 7, 12)

    def owner(self, ask):
        return secrets.token_hex(12)

    def held(self, ask, owner):
        """A grant whose fence takes a question of its own."""
        return Held(owner, self.ask(("INCR", f"fence:{ask.key}"))[0], ask.ttl)

    def acquire(self, ask):
        owner = self.owner(ask)
        take = ("SET", f"lock:{ask.key}", owner, "NX", "PX", round(ask.ttl * 1000))
        taken, fence = self.ask(("MULTI",), take, ("INCR", f"fence:{ask.key}"), ("EXEC",))[-1]
        return Held(owner, fence, ask.ttl) if taken else None

    def checked(self, held, *command):
        """Does it where the owner is who it was, until it is done."""
        lock = f"lock:{held.key}"
        while self.ask(("WATCH", lock), ("GET", lock))[1] == held.owner:
            done = self.ask(("MULTI",), (command[0], lock, *command[1:]), ("EXEC",))[-1]
            # This client's own renewal also aborts the transaction, so an abort does not mean that the lock is lost.
            if done is not None:
                return done[0] == 1
        self.ask(("UNWATCH",))
        return False

    def renew(self, held):
        return self.checked(held, "PEXPIRE", round(held.ttl * 1000))

    def release(self, held):
        return self.checked(held, "DEL")

    def for_ever(self, held, once):
        """At each third of the lease, for as long as the program runs."""

        def go_on():
            while True:
                sleep(held.ttl / 3)
                try:
                    once()
                except (OSError, NoEffect):
                    pass  # the next time

        threading.Thread(target=go_on, daemon=True).start()


class Entries(Right):
    """One text keeps who has or wants a lock: number, owner, and the end of its lease by the clock of this machine."""

    def entries(self, key, *before):
        """Those whose lease stands."""
        text = self.ask(*before, ("GET", f"entries:{key}"))[-1]
        return [e for e in json.loads(text or "[]") if e[2] > monotonic()]

    def edit(self, key, change):
        """`change` gets them, and gives what is there from now on, or None."""
        name = f"entries:{key}"
        while True:
            then = change(self.entries(key, ("WATCH", name)))
            if then is None:
                self.ask(("UNWATCH",))
                return None
            if self.ask(("MULTI",), ("SET", name, json.dumps(then)), ("EXEC",))[-1] is not None:
                return then

    def prolonged(self, key, owner, ttl):
        """All entries, the owner's with its whole lease; None where it has none any more."""

        def change(entries):
            mine = [e for e in entries if e[1] == owner]
            others = [e for e in entries if e[1] != owner]
            return others + [[mine[0][0], owner, monotonic() + ttl]] if mine else None

        return self.edit(key, change)

    def renew(self, held):
        return self.prolonged(held.key, held.owner, held.ttl) is not None

    def release(self, held):
        return self.leave(held.key, held.owner)

    def leave(self, key, owner):
        def change(entries):
            left = [e for e in entries if e[1] != owner]
            return left if len(left) < len(entries) else None

        return self.edit(key, change) is not None
