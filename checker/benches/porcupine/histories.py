"""Generates histories by simulating clients of a service. It shares no code with either checker."""

from __future__ import annotations

import itertools
import json
import random
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

# The share of updates that a buggy service acknowledges and then loses, in the second half of a history.
LOST_UPDATES = 0.1
INITIAL: dict[str, Any] = {"fenced-mutex": (None, 0), "register": None, "cas-register": None, "kv": "", "queue": ()}


@dataclass(frozen=True)
class Shape:
    model: str
    operations: int
    clients: int
    keys: int = 1
    unknown_percent: int = 0

    def __str__(self) -> str:
        return (
            f"{self.model}, {self.operations} operations, {self.clients} clients, "
            f"{self.keys} keys, {self.unknown_percent}% unknown"
        )


@dataclass
class Client:
    owner: int
    process: int
    key: str = ""
    may_hold_lock: bool = False
    request: tuple[str, Any] | None = None
    response: dict[str, Any] | None = None


def choose_request(model: str, client: Client, unique: int, rng: random.Random) -> tuple[str, Any]:
    """Returns the name and the argument of a client's next operation."""
    if model == "fenced-mutex":
        return "release" if client.may_hold_lock else "acquire", {"owner": client.owner}
    old, new = rng.randint(1, 5), rng.randint(1, 5)
    choices: dict[str, list[tuple[str, Any]]] = {
        "register": [("read", None), ("write", unique)],
        "cas-register": [("read", None), ("write", new), ("cas", [old, new])],
        "kv": [("get", None), ("get", None), ("put", f"{unique} "), ("append", f"{unique} ")],
        "queue": [("enqueue", unique), ("dequeue", None), ("dequeue", None)],
    }
    return rng.choice(choices[model])


def execute(state: Any, f: str, value: Any) -> tuple[Any, dict[str, Any]]:
    """Returns the next state of one key, and the response."""

    def ok(result: Any) -> dict[str, Any]:
        return {"type": "ok", "value": result}

    if f == "acquire" and state[0] is None:
        return (value["owner"], state[1] + 1), ok(value | {"fence": state[1] + 1})
    if f == "acquire":
        return state, {"type": "fail", "value": value, "error": "busy"}
    if f == "release":
        held = state[0] == value["owner"]
        return (None, state[1]) if held else state, ok(value | {"held": held})
    if f in ("read", "get"):
        return state, ok(state)
    if f in ("write", "put"):
        return value, ok(value)
    if f == "append":
        return state + value, ok(value)
    if f == "cas" and state == value[0]:
        return value[1], ok(value)
    if f == "cas":
        return state, {"type": "fail", "value": value, "error": "mismatch"}
    if f == "enqueue":
        return (*state, value), ok(value)
    if f == "dequeue":
        return state[1:], ok(state[0] if state else None)
    raise ValueError(f"no operation is named {f}")


def events(shape: Shape, buggy: bool, rng: random.Random) -> Iterator[dict[str, Any]]:
    """Each step advances a random client: it sends a request, is served, reads the response, or times out."""
    states = {f"k{key}": INITIAL[shape.model] for key in range(shape.keys)}
    processes = itertools.count()
    clients = [Client(owner + 1, next(processes)) for owner in range(shape.clients)]
    invoked = 0
    while invoked < shape.operations or any(client.request for client in clients):
        client = rng.choice(clients)
        if client.request is None:
            if invoked < shape.operations:
                invoked += 1
                if not client.may_hold_lock:
                    client.key = rng.choice(list(states))
                f, value = client.request = choose_request(shape.model, client, invoked, rng)
                yield {"process": client.process, "type": "invoke", "f": f, "key": client.key, "value": value}
            continue
        f, value = client.request
        # A request can time out at two steps: before it is served, and afterwards.
        timed_out = rng.random() < shape.unknown_percent / 200
        response = {"type": "info", "value": value} if timed_out else client.response
        if response is None:
            state, client.response = execute(states[client.key], f, value)
            lost = buggy and invoked > shape.operations / 2 and rng.random() < LOST_UPDATES
            if not lost:
                states[client.key] = state
            continue
        yield {"process": client.process, "f": f, "key": client.key} | response
        granted = f == "acquire" and response["type"] == "ok"
        client.may_hold_lock = shape.model == "fenced-mutex" and (granted or timed_out)
        client.request = client.response = None
        if timed_out:
            client.process = next(processes)


def lines(shape: Shape, buggy: bool, seed: int) -> Iterator[str]:
    """A history in Fencepost's format. It is linearizable unless the service is buggy."""
    for index, event in enumerate(events(shape, buggy, random.Random(seed))):
        yield json.dumps({"index": index, "time": index} | event, separators=(",", ":")) + "\n"
