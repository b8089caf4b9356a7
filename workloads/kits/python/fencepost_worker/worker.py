"""The worker protocol, version 1, around a lock client."""

from __future__ import annotations

import inspect
import json
import os
import sys
import traceback
from collections.abc import Callable, Iterable
from concurrent.futures import wait
from threading import Event, RLock, Thread
from typing import Any, NoReturn, Optional, TypeVar, Union

from .adapters import CallbackLock
from .client import Client
from .grants import Grant, Grants, Rules
from .lines import Lines
from .lock import AsyncLock, Lock, Setup
from .monitor import refresh
from .settle import settled
from .stack import stacks
from .store import OwnStore, Store, declaration
from .witness import Witness

Request = dict[str, Any]
Made = TypeVar("Made")
POINT = "before-store-write"


def run(make: Optional[type[Union[Lock, AsyncLock]]] = None, store: Optional[type[Store]] = None) -> NoReturn:
    """Carries clients of a lock, of a store or of both until the controller is done. What anybody prints goes to the
    worker's log."""
    if make is None and store is None:
        raise TypeError("run() needs a lock, a store or both")
    if isinstance(make, type) and issubclass(make, Store):
        raise TypeError(f"{make.__name__} is a store, so write run(None, store={make.__name__})")
    out = os.dup(1)
    os.dup2(2, 1)
    sys.stdout.flush()
    sys.stdout = sys.stderr  # which is not buffered, so a killed worker loses nothing
    try:
        Worker(make or Lock, Lines(out), store).read(sys.stdin.buffer)
    except Exception:
        traceback.print_exc()
        sys.stderr.flush()
        os._exit(3)
    os._exit(0)  # without a `close` before it, as a crash would: nothing is freed


class Worker:
    def __init__(self, make: type[Union[Lock, AsyncLock]], lines: Lines, store: Optional[type[Store]] = None) -> None:
        self.make, self.lines, self.grants = make, lines, Grants(lines)
        self.store = store
        self.clients: list[Client] = []
        self.stopped: dict[int, Event] = {}
        self.making = RLock()  # clients are made one at a time

    def read(self, lines: Iterable[bytes]) -> None:
        for line in lines:
            r = json.loads(line)
            if "go" in r:
                self.stopped.pop(r["go"]).set()
                continue
            if "cancel" in r:
                for client in self.clients:
                    client.cancel(r["cancel"])
                continue
            if "throw" in r:
                lock = self.clients[r["throw"]].lock
                if isinstance(lock, CallbackLock):
                    lock._throws = True
                continue
            self.lines.last_read = r["id"]
            self.handle(r)

    def handle(self, r: Request) -> None:
        if r["op"] == "ping":
            with self.lines.lock:
                self.grants.sweep()
                grants = list(self.grants.live.values())
                if any(grant.monitor is not None for grant in grants):
                    Thread(target=self.ping, args=(r["id"], grants), daemon=True).start()
                else:
                    self.ping(r["id"], grants)
        elif r["op"] == "init":
            self.lines.say(id=r["id"], **self.init(r))
        elif r["op"] == "stack":
            clients = {client.holder.ident: client.number for client in self.clients if r.get("with_clients")}
            self.lines.say(id=r["id"], type="ok", value={"stacks": stacks(clients)})
        elif r["op"] == "close":
            Thread(target=self.close, args=(r["id"],), daemon=True).start()
        elif r.get("client") in range(len(self.clients)):
            self.clients[r["client"]].submit(r)
        else:
            self.lines.say(id=r["id"], type="fail", error=f"{r['op']}: no client {r.get('client')} here")

    def ping(self, id: int, grants: list[Grant]) -> None:
        refresh([grant.monitor for grant in grants if grant.monitor is not None], id)
        with self.lines.lock:
            live = filter(self.grants.is_live, grants)
            claims = [grant.claim() for grant in live if grant.monitor is None or grant.monitor.confirmed >= id]
            self.lines.say(id=id, type="ok", value={"claims": claims})

    def init(self, r: Request) -> dict[str, Any]:
        if r["protocol"] != 1:
            return {"type": "fail", "error": f"protocol {r['protocol']} was asked for; this worker speaks 1"}
        if r["store"]["kind"] not in ("witness", "none"):
            return {"type": "fail", "error": f"store {r['store']['kind']}: this worker writes to witness or none"}
        rules = Rules.of(r["system"]["params"], self.make.promises)
        try:
            self.clients = [self.client(r, rules, n) for n in range(r["clients"])]
            # Many clients are seldom all used, so each is made for its first acquire.
            for client in self.clients[: 1 if len(self.clients) > 2 else 2]:
                if r["store"].get("params", {}).get("own") != "chosen":
                    client.open()
        except Exception as e:
            traceback.print_exc()
            return {"type": "fail", "error": f"{self.make.__name__}: {type(e).__name__}: {e}"}
        name = getattr(self.make, "name", self.make.__name__)
        points = [POINT, "stack", "client-stacks", "unattended"]
        if issubclass(self.make, CallbackLock):
            points.append("throw")
        hello = {"protocol": 1, "name": name, "clients": 256, "points": points, "deadline": rules.deadline_check}
        if self.store is not None:
            store = declaration(self.store)
            hello["store"] = {**store, "without_lock": self.make is Lock}
            hello["name"] = store["name"] if self.make is Lock else name
        return {"type": "ok", "value": {**hello, "promises": dict(self.make.promises)}}

    def client(self, r: Request, rules: Rules, number: int) -> Client:
        store: Union[Witness, OwnStore] = Witness(r["store"]["addr"], r["timeout_ms"] / 1000)
        own = self.store
        if own is not None and r["store"].get("params", {}).get("own"):
            store = OwnStore(lambda: self.open(r, self.clients[number], own, inspect.iscoroutinefunction(own.write)))
        is_async = issubclass(self.make, AsyncLock)
        return Client(number, lambda client: self.open(r, client, self.make, is_async), self.grants, rules, store, self.stop)

    def open(self, r: Request, client: Client, make: Callable[[Setup], Made], is_async: bool) -> Made:
        system = r["system"]
        service = r["store"].get("params", {}).get("service", system)
        setup = Setup(
            system=system["name"],
            endpoints=tuple(e["addr"] for e in system["endpoints"]),
            params=system["params"],
            ttl=None if r.get("ttl_ms") is None else r["ttl_ms"] / 1000,
            timeout=r["timeout_ms"] / 1000,
            worker=r["worker"],
            client=client.number,
            seed=r["seed"],
            lose=client.lose,
            store_endpoints=tuple(e["addr"] for e in service["endpoints"]),
            store_params=service["params"],
        )

        async def inside_the_loop() -> Made:
            return make(setup)

        with self.making:
            made: Made = settled(inside_the_loop()) if is_async else make(setup)
        return made

    def stop(self, id: int) -> None:
        """Until the controller says `go`."""
        go = self.stopped[id] = Event()
        self.lines.say(event="point", name=POINT, id=id)
        go.wait()

    def close(self, id: int) -> None:
        """A client that hangs in a call keeps nobody waiting: its locks run out."""
        wait([client.holder.executor.submit(client.close) for client in self.clients], timeout=5)
        self.lines.say(id=id, type="ok", value=None)
