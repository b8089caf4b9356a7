#!/usr/bin/env python3
"""A lock client for raftlock with nothing but the standard library."""

import json
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from fencepost_worker import Held, Lock, run


class Raftlock(Lock):
    def call(self, method, path, **body):
        request = Request(f"http://{self.setup.endpoints[0]}/v1/{path}", json.dumps(body).encode(), method=method)
        try:
            with urlopen(request, timeout=self.setup.timeout) as answer:
                return json.load(answer)
        except HTTPError as e:
            return json.load(e)

    def acquire(self, ask):
        session = self.call("POST", "sessions", ttl_ms=round(ask.ttl * 1000))
        most = {"permits": ask.permits} if ask.mode == "semaphore" else {}
        got = self.call("POST", f"locks/{ask.key}:acquire", session=session["session"], mode=ask.mode, **most)
        if "token" in got:
            return Held(session["session"], got["token"], session["ttl_ms"] / 1000)
        self.call("DELETE", f"sessions/{session['session']}")
        return None

    def renew(self, held):
        return "ttl_ms" in self.call("POST", f"sessions/{held.owner}:keepalive")

    def release(self, held):
        return "closed" in self.call("DELETE", f"sessions/{held.owner}")


if __name__ == "__main__":
    run(Raftlock)
