"""A Redis lock with all the bugs of redis_clients.py that the arguments name."""

import sys
from typing import cast

from fencepost_worker import Lock, run

from redis_clients import CLIENTS, CorrectFenced

if __name__ == "__main__":
    bugs = tuple(CLIENTS[name] for name in sys.argv[1:])
    promises = {name: value for bug in bugs for name, value in bug.promises.items()}
    if any(issubclass(bug, CorrectFenced) for bug in bugs):
        promises.pop("fence", None)
    run(cast(type[Lock], type("Combined", bugs, {"promises": promises})))
