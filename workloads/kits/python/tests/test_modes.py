"""Drives the kit over the protocol, with locks that need no server."""

from __future__ import annotations

import asyncio
import json
import os
import unittest
from collections.abc import Mapping
from queue import Queue
from threading import Event, Thread
from typing import Any, ClassVar

from fencepost_worker import Acquire, AsyncLock, Held, Lock
from fencepost_worker.lines import Lines
from fencepost_worker.worker import Worker

BOTH = {"self_renewing": True, "cancellable": True}


class Session:
    def __init__(self, make: type[Lock | AsyncLock]) -> None:
        output, pipe = os.pipe()
        self.worker = Worker(make, Lines(pipe))
        self.lines: Queue[dict[str, Any]] = Queue()
        self.events: list[dict[str, Any]] = []
        self.id = 0
        Thread(target=self.listen, args=(output,), daemon=True).start()
        system = {"name": "none", "endpoints": [], "params": {}}
        store = {"kind": "none", "addr": ""}
        self.call("init", protocol=1, worker=0, clients=2, seed=0, system=system, store=store, timeout_ms=1000)

    def listen(self, output: int) -> None:
        with open(output) as lines:
            for line in lines:
                self.lines.put(json.loads(line))

    def send(self, **line: Any) -> None:
        self.worker.read([json.dumps(line).encode()])

    def start(self, op: str, **fields: Any) -> int:
        self.id += 1
        self.send(id=self.id, op=op, **{"client": 0, "mode": "exclusive", "wait_ms": 0, "ttl_ms": 1, **fields})
        return self.id

    def response(self) -> dict[str, Any]:
        while "event" in (line := self.lines.get(timeout=20)):
            self.events.append(line)
        return line

    def call(self, op: str, **fields: Any) -> dict[str, Any]:
        self.start(op, **fields)
        return self.response()

    def claims(self) -> list[str]:
        return [claim["key"] for claim in self.call("ping")["value"]["claims"]]


class Library(Lock):
    """Grants every key but `busy`, always to the same owner, with a lease that is over at once."""

    promises: ClassVar[Mapping[str, bool]] = BOTH
    asks: ClassVar[list[Acquire]] = []

    def acquire(self, ask: Acquire) -> Held | None:
        self.asks.append(ask)
        if ask.key == "brief":
            ask.lose("before the return")
        return None if ask.key == "busy" else Held(ask.key, ttl=ask.ttl)

    def renew(self, held: Held) -> bool:
        return False

    def release(self, held: Held) -> bool:
        return True


class SelfRenewing(unittest.TestCase):
    def setUp(self) -> None:
        Library.asks.clear()

    def test_the_kit_neither_renews_nor_expires_nor_polls(self) -> None:
        s = Session(Library)
        self.assertEqual(s.call("acquire", key="a")["value"]["ttl_ms"], 1)
        self.assertEqual(s.call("acquire", key="busy", wait_ms=60_000)["error"], "busy")
        self.assertEqual([ask.wait for ask in Library.asks], [0, 60])
        self.assertEqual(s.call("renew", key="a", owner="a")["error"], "the library renews by itself")
        self.assertEqual((s.claims(), s.events), (["a"], []))

    def test_a_callback_ends_only_its_own_grant(self) -> None:
        s = Session(Library)
        s.call("acquire", key="a")
        s.call("release", key="a", owner="a")
        for key in ["a", "b", "brief"]:
            s.call("acquire", key=key)
        Library.asks[0].lose("after the release")
        Library.asks[2].lose("stopped")
        self.assertEqual(s.claims(), ["a"])
        self.assertEqual([e["reason"] for e in s.events], ["before the return", "stopped"])

    def test_is_held_decides_claims_and_store_access(self) -> None:
        held_keys = {"a"}

        class Polled(Library):
            def is_held(self, held: Held) -> bool:
                if held.key == "hangs":
                    Event().wait()
                if held.key == "fails":
                    raise OSError("expected by the test")
                return held.key in held_keys

        s = Session(Polled)
        for key in ["hangs", "fails", "a"]:
            s.call("acquire", key=key)
        self.assertIn(["a"], (s.claims() for _ in range(100)))
        self.assertEqual(s.call("read", key="a", owner="a")["type"], "ok")
        self.assertIn("is_held failed", s.call("read", key="fails", owner="fails")["error"])
        held_keys.clear()
        self.assertEqual(s.claims(), [])
        self.assertEqual(s.call("read", key="a", owner="a")["error"], "deadline")
        self.assertEqual([(e["event"], e["key"]) for e in s.events], [("lost", "a")])


class Cancellation(unittest.TestCase):
    def cancelled(self, make: type[Lock | AsyncLock], waiting: Event, key: str) -> dict[str, Any]:
        s = Session(make)
        waiting.clear()
        request = s.start("acquire", key=key, wait_ms=60_000)
        self.assertTrue(waiting.wait(20))
        s.send(cancel=request)
        response = s.response()
        s.send(cancel=request)
        self.assertEqual(s.claims(), [key] if response["type"] == "ok" else [])
        return response

    def test_a_blocking_lock_is_cancelled_by_its_method(self) -> None:
        waiting, woken = Event(), Event()

        class Blocking(Library):
            def acquire(self, ask: Acquire) -> None:
                waiting.set()
                woken.wait()

            def cancel(self, ask: Acquire) -> None:
                woken.set()

        self.assertEqual(self.cancelled(Blocking, waiting, "a")["error"], "cancelled")

    def test_the_kit_stops_polling(self) -> None:
        waiting = Event()

        class Trying(Lock):
            promises: ClassVar[Mapping[str, bool]] = {"cancellable": True}

            def acquire(self, ask: Acquire) -> None:
                waiting.set()

        self.assertEqual(self.cancelled(Trying, waiting, "a")["error"], "cancelled")

    def test_a_task_is_cancelled_and_may_still_return_its_grant(self) -> None:
        waiting = Event()

        class Awaiting(AsyncLock):
            promises: ClassVar[Mapping[str, bool]] = BOTH

            async def acquire(self, ask: Acquire) -> Held:
                waiting.set()
                try:
                    await asyncio.Event().wait()
                except asyncio.CancelledError:
                    if ask.key != "granted":
                        raise
                return Held("owner")

        self.assertEqual(self.cancelled(Awaiting, waiting, "a")["error"], "cancelled")
        self.assertEqual(self.cancelled(Awaiting, waiting, "granted")["type"], "ok")
