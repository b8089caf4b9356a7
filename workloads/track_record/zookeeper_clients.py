"""Model-written locks on ZooKeeper: the standard recipe on kazoo's basic calls, and variants with one bug each."""

import secrets
import sys
from collections.abc import Callable
from contextlib import suppress
from threading import Event
from time import monotonic
from typing import ClassVar

from fencepost_worker import Acquire, Held, Lock, Setup, run
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, NoNodeError, SessionMovedError

# After either error the session lives on, and so do its nodes.
INTERRUPTED = (ConnectionLoss, SessionMovedError)


def retried[T](request: Callable[[], T]) -> T:
    """Repeats a request until it gets a response or the session expires. kazoo queues it while it reconnects."""
    while True:
        with suppress(*INTERRUPTED):
            return request()


class Correct(Lock):
    """Each caller creates an ephemeral sequential node and watches its predecessor. The lease is the session."""

    promises: ClassVar[dict[str, bool]] = {"fence": False}

    def __init__(self, setup: Setup) -> None:
        self.ttl = setup.ttl
        self.zk = KazooClient(",".join(setup.endpoints), timeout=setup.ttl)
        self.zk.start()

    def acquire(self, ask: Acquire) -> Held | None:
        node = self.enqueue(f"/{ask.key}", secrets.token_hex(8))
        if self.wait(ask, node):
            # The leader's response to the sync proves that the session was alive at the stamp.
            ask.stamp()
            if self.is_alive(node):
                return Held(node, ttl=self.ttl)
        self.give_up(node)
        return None

    def create(self, parent: str, name: str) -> str:
        return str(self.zk.create(f"{parent}/{name}-", ephemeral=True, sequence=True, makepath=True))

    def enqueue(self, parent: str, name: str) -> str:
        while True:
            with suppress(*INTERRUPTED):
                return self.create(parent, name)
            # The create may have been applied although its response was lost.
            retried(lambda: self.zk.sync(parent))
            for node in self.queue(parent):
                if node.startswith(f"{parent}/{name}-"):
                    return node

    def children(self, parent: str) -> list[str]:
        try:
            return [f"{parent}/{name}" for name in retried(lambda: self.zk.get_children(parent))]
        except NoNodeError:
            return []

    def queue(self, parent: str) -> list[str]:
        return sorted(self.children(parent), key=lambda node: int(node.rpartition("-")[2]))

    def predecessor(self, node: str) -> str | None:
        queue = self.queue(node.rpartition("/")[0])
        position = queue.index(node)
        return queue[position - 1] if position else None

    def wait(self, ask: Acquire, node: str) -> bool:
        until = monotonic() + ask.wait
        while predecessor := self.predecessor(node):
            if monotonic() >= until or not self.wait_for_change(predecessor, until):
                return False
        return True

    def wait_for_change(self, node: str, until: float) -> bool:
        changed = Event()
        stat = retried(lambda: self.zk.exists(node, watch=lambda _: changed.set()))
        return stat is None or changed.wait(until - monotonic())

    def is_alive(self, node: str) -> bool:
        retried(lambda: self.zk.sync(node))
        return retried(lambda: self.zk.exists(node)) is not None

    def delete(self, node: str) -> None:
        with suppress(NoNodeError):
            retried(lambda: self.zk.delete(node))

    def give_up(self, node: str) -> None:
        self.delete(node)

    def renew(self, held: Held) -> bool:
        return self.is_alive(held.owner)

    def release(self, held: Held) -> None:
        self.delete(held.owner)

    def close(self) -> None:
        self.zk.stop()


class RetriedCreate(Correct):
    def enqueue(self, parent: str, name: str) -> str:
        return retried(lambda: self.create(parent, name))


class DeleteNotRetried(Correct):
    def delete(self, node: str) -> None:
        with suppress(NoNodeError, ConnectionLoss):
            self.zk.delete(node)


class AbandonedNode(Correct):
    def give_up(self, node: str) -> None:
        pass


class SortedByName(Correct):
    def queue(self, parent: str) -> list[str]:
        return sorted(self.children(parent))


class NoSecondLook(Correct):
    def wait(self, ask: Acquire, node: str) -> bool:
        predecessor = self.predecessor(node)
        return predecessor is None or (ask.wait > 0 and self.wait_for_change(predecessor, monotonic() + ask.wait))


class MissedDeletion(Correct):
    def wait_for_change(self, node: str, until: float) -> bool:
        changed = Event()
        retried(lambda: self.zk.exists(node, watch=lambda _: changed.set()))
        return changed.wait(until - monotonic())


CLIENTS: dict[str, type[Lock]] = {
    "correct": Correct,
    "retried-create": RetriedCreate,
    "delete-not-retried": DeleteNotRetried,
    "abandoned-node": AbandonedNode,
    "sorted-by-name": SortedByName,
    "no-second-look": NoSecondLook,
    "missed-deletion": MissedDeletion,
}

if __name__ == "__main__":
    run(CLIENTS[sys.argv[1]])
