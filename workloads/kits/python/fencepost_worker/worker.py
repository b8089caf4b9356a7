"""The worker protocol, version 1, around a lock client."""

from __future__ import annotations

import json
import os
import sys
import traceback
from collections.abc import Iterable
from concurrent.futures import wait
from threading import Event, RLock, Thread
from typing import Any, NoReturn, Union

from .adapters import CallbackLock
from .client import Client
from .grants import Grant, Grants, Rules
from .lines import Lines
from .lock import AsyncLock, Lock, Setup
from .monitor import refresh
from .settle import settled
from .stack import stacks
from .witness import Witness

Request = dict[str, Any]
POINT = "before-store-write"


def run(make: type[Union[Lock, AsyncLock]]) -> NoReturn:
    """Carries clients of this class until the controller is done. What anybody prints goes to the worker's log."""
    out = os.dup(1)
    os.dup2(2, 1)
    sys.stdout.flush()
    sys.stdout = sys.stderr  # which is not buffered, so a killed worker loses nothing
    try:
        Worker(make, Lines(out)).read(sys.stdin.buffer)
    except Exception:
        traceback.print_exc()
        sys.stderr.flush()
        os._exit(3)
    os._exit(0)  # without a `close` before it, as a crash would: nothing is freed


class Worker:
    def __init__(self, make: type[Union[Lock, AsyncLock]], lines: Lines) -> None:
        self.make, self.lines, self.grants = make, lines, Grants(lines)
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
                client.open()
        except Exception as e:
            traceback.print_exc()
            return {"type": "fail", "error": f"{self.make.__name__}: {type(e).__name__}: {e}"}
        name = getattr(self.make, "name", self.make.__name__)
        points = [POINT, "stack", "client-stacks"]
        if issubclass(self.make, CallbackLock):
            points.append("throw")
        hello = {"protocol": 1, "name": name, "clients": 256, "points": points, "deadline": rules.deadline_check}
        return {"type": "ok", "value": {**hello, "promises": dict(self.make.promises)}}

    def client(self, r: Request, rules: Rules, number: int) -> Client:
        store = Witness(r["store"]["addr"], r["timeout_ms"] / 1000)
        return Client(number, lambda client: self.open(r, client), self.grants, rules, store, self.stop)

    def open(self, r: Request, client: Client) -> Union[Lock, AsyncLock]:
        system = r["system"]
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
        )

        async def inside_the_loop() -> Union[Lock, AsyncLock]:
            return self.make(setup)

        with self.making:
            lock: Union[Lock, AsyncLock] = settled(inside_the_loop()) if issubclass(self.make, AsyncLock) else self.make(setup)
        return lock

    def stop(self, id: int) -> None:
        """Until the controller says `go`."""
        go = self.stopped[id] = Event()
        self.lines.say(event="point", name=POINT, id=id)
        go.wait()

    def close(self, id: int) -> None:
        """A client that hangs in a call keeps nobody waiting: its locks run out."""
        wait([client.holder.executor.submit(client.close) for client in self.clients], timeout=5)
        self.lines.say(id=id, type="ok", value=None)
