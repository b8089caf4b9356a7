"""Writes the run folder of a correct lock, of any size, on which the benchmark times `fencepost check`."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count
from pathlib import Path

CLIENTS = 100
NANOSECONDS_PER_EVENT = 25_000
CYCLES_PER_FAULT = 1000
RUN = {
    "format": 1,
    "name": "generated",
    "status": "complete",
    "system": {"name": "generated", "lease": True, "fence": True},
    "lease": {"ttl_ms": 3000},
    "store": {"kind": "witness", "fenced": True},
}


@dataclass(frozen=True)
class Size:
    events: int
    locks: int


def cycle(number: int, locks: int) -> Iterator[tuple[str, str]]:
    """The events of one cycle without their index and time, each with its line in the store's log if it has one."""
    client, key, token = number % CLIENTS, f'"key":"L{number % locks}"', number + 1
    grant = f'"owner":"{client:016x}#{token}","fence":{token}'
    previous = token - locks if token > locks else "null"
    worker = f'"worker":{client % 4}'

    for f, request, response, logged in [
        ("acquire", f'{worker},"ttl_ms":3000,"wait_ms":0', f'{grant},"ttl_ms":3000', ""),
        ("read", f"{worker},{grant}", f'"value":{previous}', f'"value":{previous}'),
        ("write", f'{worker},{grant},"value":{token},"prev":{previous}', "", f'"value":{token}'),
        ("release", f"{worker},{grant}", '"held":true', ""),
    ]:
        line = logged and f'"op":"{f}",{key},{grant},{logged},"accepted":true,"highest":{token}'
        yield f'"process":{client},"type":"invoke","f":"{f}",{key},"value":{{{request}}}', ""
        yield f'"process":{client},"type":"ok","f":"{f}",{key},"value":{{{response}}}', line


def fault(number: int) -> Iterator[tuple[str, str]]:
    node = [f"node:{number % 3}"]
    pause = {"id": f"f{number}", "fault": "pause", "kind": "pause", "targets": node, "affects": node}
    for action, status in [("install", "started"), ("install", "installed"), ("heal", "started"), ("heal", "healed")]:
        value = json.dumps(pause | {"action": action, "status": status})
        yield f'"process":"nemesis","type":"info","f":"fault","value":{value}', ""


def events(size: Size) -> Iterator[tuple[str, str]]:
    for number in range(size.events // 8):
        yield from cycle(number, size.locks)
        if number % CYCLES_PER_FAULT == 0:
            yield from fault(number)


def write_run(size: Size, folder: Path) -> None:
    folder.mkdir(exist_ok=True)
    sequence = count(1)
    with (folder / "history.jsonl").open("w") as history, (folder / "store.jsonl").open("w") as store:
        for index, (event, logged) in enumerate(events(size)):
            history.write(f'{{"index":{index},"time":{index * NANOSECONDS_PER_EVENT},{event}}}\n')
            if logged:
                store.write(f'{{"seq":{next(sequence)},{logged}}}\n')

    # This file comes last, so that it marks a complete folder.
    (folder / "run.json").write_text(json.dumps(RUN))
