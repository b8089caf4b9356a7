"""What is asked of one client: its operations on the lock, and on the store under a grant."""

from __future__ import annotations

import math
import random
import sys
import traceback
import uuid
from concurrent.futures import ThreadPoolExecutor
from time import monotonic, sleep
from typing import Any, Callable, Optional, Union

from .cancel import Cancellation
from .grants import Grant, Grants, Rules, millis
from .holder import HolderThread
from .lock import Acquire, AsyncLock, Held, Lock, NoEffect
from .settle import settled
from .store import OwnStore
from .witness import Witness

Request = dict[str, Any]


def was_held(result: Any) -> Optional[bool]:
    """Reads what a driver returned for a release. Any other value, such as a result object, proves nothing."""
    if isinstance(result, (str, bytes)):
        return {"1": True, b"1": True, "0": False, b"0": False}.get(result)
    return bool(result) if isinstance(result, int) and result >= 0 else None


class Loss:
    """The `lose` callback of one call of acquire. The library may call it before that call has returned."""

    def __init__(self, grants: Grants) -> None:
        self.grants = grants
        self.grant: Optional[Grant] = None
        self.reason: Optional[str] = None

    def __call__(self, reason: str) -> None:
        with self.grants.lines.lock:
            self.reason = reason
            if self.grant is not None:
                self.grants.lose_grant(self.grant, reason)


class Client:
    def __init__(
        self,
        number: int,
        make: Callable[[Client], Union[Lock, AsyncLock]],
        grants: Grants,
        rules: Rules,
        store: Union[Witness, OwnStore],
        stop: Callable[[int], None],
    ) -> None:
        self.number, self.make, self.grants, self.rules, self.store, self.stop = number, make, grants, rules, store, stop
        self.lines = grants.lines
        self.is_open = False
        self.cancellations: dict[int, Cancellation] = {}  # of the open acquires, by request id
        self.granted: dict[str, Grant] = {}  # the last grant of each key: it is released once more after its loss
        self.losses = 0
        self.holder = HolderThread(None)
        self.store_calls = ThreadPoolExecutor(1)  # a write that waits must not keep the holder's thread from renewing
        self.operations: dict[str, Callable[[Request], Any]] = {
            "acquire": self.acquire,
            "renew": self.renew,
            "release": self.release,
            "begin": self.begin,
            "read": self.read,
            "write": self.write,
            "add": self.add,
        }

    def open(self) -> None:
        self.lock = lock = self.make(self)
        self.renewable = not self.rules.self_renewing and type(lock).renew not in (Lock.renew, AsyncLock.renew)
        self.monitored = self.rules.self_renewing and type(lock).is_held not in (Lock.is_held, AsyncLock.is_held)
        self.holder.is_bound = False if isinstance(lock, AsyncLock) else lock.thread_bound or None
        self.is_open = True

    def submit(self, r: Request) -> None:
        if r["op"] == "acquire":  # its cancellation may be the next line
            self.cancellations[r["id"]] = Cancellation()
        (self.store_calls if r["op"] in ("begin", "read", "write", "add") else self.holder.executor).submit(self.answer, r)

    def cancel(self, id: int) -> None:
        cancellation = self.cancellations.get(id)
        if cancellation is not None and self.rules.cancellable:
            cancellation.request()

    def answer(self, r: Request) -> None:
        """Carries a request out. An exception that is not NoEffect leaves its outcome unknown."""
        try:
            if r["op"] not in self.operations:
                raise NoEffect(f"{r['op']} is not known to this worker")
            value = self.operations[r["op"]](r)
            if r["op"] != "acquire":  # which answers as its grant begins
                self.lines.say(id=r["id"], type="ok", value=value)
        except NoEffect as e:
            self.lines.say(id=r["id"], type="fail", error=str(e))
        except Exception as e:
            print(f"{r['op']} {r.get('key')}:", file=sys.stderr)
            traceback.print_exc()
            self.lines.say(id=r["id"], type="info", error=f"{type(e).__name__}: {e}")
        finally:
            self.cancellations.pop(r["id"], None)

    def attempt(self, ask: Acquire, cancellation: Cancellation) -> Any:
        lock = self.lock
        if not self.rules.cancellable:
            return settled(lock.acquire(ask))
        if isinstance(lock, AsyncLock):
            return settled(cancellation.task(lambda: lock.acquire(ask)))
        return cancellation.call(lambda: lock.acquire(ask), lambda: lock.cancel(ask))

    def longest_attempt(self) -> float:
        """The thread of a thread-bound lock must be free in time to renew the client's other grants."""
        if not self.holder.is_bound:
            return math.inf
        with self.lines.lock:
            leases = [grant.held.ttl for grant in self.granted.values() if self.grants.is_live(grant)]
        return min(filter(None, leases), default=math.inf) / 6

    def acquire(self, r: Request) -> None:
        until = monotonic() + r["wait_ms"] / 1000
        if not self.is_open:
            try:
                self.open()
            except Exception as e:
                traceback.print_exc()
                advice = "if each client opens connections, share one pool with setup.once"
                raise NoEffect(f"the worker cannot create client {self.number} ({advice}): {e}") from e
        sent, after, losses = 0.0, 0, 0

        def stamp() -> None:
            nonlocal sent, after, losses
            sent, after, losses = monotonic(), self.lines.last_read, self.losses

        ttl = None if r.get("ttl_ms") is None else r["ttl_ms"] / 1000
        cancellation = self.cancellations[r["id"]]
        is_only_call = self.rules.self_renewing or (self.rules.waits and self.longest_attempt() == math.inf)
        while True:
            self.holder.serve()
            stamp()
            loss = Loss(self.grants)
            ask = Acquire(
                key=r["key"],
                ttl=ttl,
                wait=r["wait_ms"] / 1000 if is_only_call else max(0.0, min(until - sent, self.longest_attempt())),
                mode=r["mode"],
                permits=r.get("permits") or 1,
                queued=lambda: self.lines.say(event="queued", id=r["id"]),
                woken=lambda: self.lines.say(event="woken", id=r["id"]),
                stamp=stamp,
                lose=loss,
                cancelled=cancellation.requested,
            )
            held: Optional[Held] = self.attempt(ask, cancellation)
            if held is not None:
                break
            left = until - monotonic()
            if cancellation.requested.is_set():
                raise NoEffect("cancelled")
            if left <= 0 or is_only_call:
                raise NoEffect("busy")
            cancellation.pause(min(left, self.rules.retry * random.uniform(0.5, 1.5)))
        held.key = r["key"]
        previous = self.granted.get(held.key)
        if not held.owner:
            is_reentry = self.rules.reentrant and previous is not None and self.grants.is_live(previous)
            held.owner = previous.held.owner if previous is not None and is_reentry else uuid.uuid4().hex
        renew = (lambda grant: self.holder.call(lambda: self.extend(grant))) if self.renewable else None
        grant = Grant(held, self.rules, renew)
        self.read_deadline(grant)
        grant.extend(sent)
        with self.lines.lock:
            self.grants.name(grant, previous, self.number)
            if previous is not None and self.grants.is_live(previous) and not self.rules.reentrant:
                grant.enclosing = previous
            self.granted[held.key] = loss.grant = grant
            if not r.get("unattended"):
                self.grants.add(grant)
            if self.monitored:
                self.grants.monitor(grant, lambda: self.holder.confirm(lambda: bool(settled(self.lock.is_held(grant.held)))), after)
            value = {"owner": grant.name, "fence": held.fence, "ttl_ms": millis(held.ttl), "after": after}
            self.lines.say(id=r["id"], type="ok", value=value)
            if loss.reason is not None:
                self.grants.lose(grant.id, loss.reason, after)
            elif losses != self.losses:
                self.grants.lose(grant.id, "lost before it was told")

    def read_deadline(self, grant: Grant) -> None:
        asked = monotonic()
        left = None if type(self.lock).lease_left is AsyncLock.lease_left else settled(self.lock.lease_left(grant.held))
        grant.library_deadline = None if left is None else asked + left

    def extend(self, grant: Grant) -> bool:
        is_renewed = bool(settled(self.lock.renew(grant.held)))
        if is_renewed:
            self.read_deadline(grant)
        return is_renewed

    def of(self, r: Request) -> Grant:
        grant = self.granted.get(r["key"])
        if grant is None or grant.name != r["owner"]:
            raise NoEffect(f"this client was not granted {r['key']} as {r['owner']}")
        return grant

    def renew(self, r: Request) -> Any:
        grant, sent = self.of(r), monotonic()
        if self.rules.self_renewing:
            raise NoEffect("the library renews by itself")
        if not self.renewable:
            raise NoEffect("this lock has no renew method")
        if not self.extend(grant):
            raise NoEffect("not-held")
        with self.lines.lock:
            if grant.id in self.grants.live:
                self.grants.live[grant.id].extend(sent)
        return {"ttl_ms": millis(grant.held.ttl)}

    def release(self, r: Request) -> Any:
        grant = self.of(r)
        with self.lines.lock:  # whatever the service answers
            self.grants.give_back(grant.id)
            self.granted[r["key"]] = grant.enclosing or grant
        return {"held": was_held(settled(self.lock.release(grant.held)))}

    def lose(self, reason: str) -> None:
        with self.lines.lock:
            self.losses += 1
            for grant in self.granted.values():
                self.grants.lose(grant.id, reason)

    def close(self) -> None:
        for grant in self.granted.values():
            with self.lines.lock:
                live = self.grants.live.pop(grant.id, None)
            if live is not None:
                settled(self.lock.release(grant.held))
        if self.is_open:
            settled(self.lock.close())

    def begin(self, r: Request) -> None:
        self.ask(r, "begin")

    def read(self, r: Request) -> Any:
        return {"value": self.ask(r, "read").get("value")}

    def write(self, r: Request) -> None:
        self.ask(r, "write", value=r["value"], prev=r.get("prev"))

    def add(self, r: Request) -> None:
        try:
            elements = self.ask(r, "read-set").get("set") or []
        except OSError as e:
            raise NoEffect(f"read the set: {e}") from e  # nothing was added
        sleep(r.get("work_ms", 0) / 1000)
        self.ask(r, "add", element=r["element"], set=[*elements, r["element"]])

    def held(self, r: Request) -> Held:
        """The grant under which the store is used. If the controller has chosen its token, no lock has made it."""
        if r["key"] in self.granted:
            return self.of(r).held
        held = Held(owner=r["owner"], fence=r["fence"])
        held.key = r["key"]
        return held

    def ask(self, r: Request, op: str, **more: Any) -> dict[str, Any]:
        """Does nothing under a grant that is known to be over."""
        self.store.open()
        grant = self.grants.live.get((r["key"], r["owner"]))
        if self.rules.deadline_check and grant is not None and grant.monitor is not None:
            grant.monitor.check()
            grant = self.grants.live.get(grant.id)
        if self.rules.deadline_check and (grant is None or monotonic() >= grant.deadline):
            raise NoEffect("deadline")
        if r.get("stop_at") and op != "read-set":
            self.stop(r["id"])
        if isinstance(self.store, OwnStore):
            return self.store.ask(self.held(r), op, more.get("value"), r.get("name"))
        return self.store.ask(id=r["id"], op=op, key=r["key"], owner=r["owner"], fence=r.get("fence"), **more)
