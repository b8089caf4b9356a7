"""A key of Consul, held by a session for each grant (https://developer.hashicorp.com/consul/api-docs/kv#acquire). Not run yet."""

import json
from urllib.request import Request, urlopen

from fencepost_worker import Held, Lock, run


class Consul(Lock):
    def call(self, method, path, body=None):
        data = None if body is None else json.dumps(body).encode()
        url = f"http://{self.setup.endpoints[0]}/v1/{path}"
        with urlopen(Request(url, data, method=method), timeout=self.setup.timeout) as answer:
            return json.load(answer)

    def acquire(self, ask):
        wanted = {"TTL": f"{round(ask.ttl * 1000)}ms", "LockDelay": "0s", "Behavior": "release"}
        session = self.call("PUT", "session/create", wanted)["ID"]
        if not self.call("PUT", f"kv/{ask.key}?acquire={session}", {}):
            self.call("PUT", f"session/destroy/{session}")
            return None
        entry = self.call("GET", f"kv/{ask.key}?consistent")[0]
        if entry.get("Session") != session:
            raise RuntimeError("the session ended before its fencing token was read")
        return Held(session, entry["LockIndex"], ask.ttl)

    def renew(self, held):
        return bool(self.call("PUT", f"session/renew/{held.owner}"))

    def release(self, held):
        free = self.call("PUT", f"kv/{held.key}?release={held.owner}", {})
        self.call("PUT", f"session/destroy/{held.owner}")
        return free


if __name__ == "__main__":
    run(Consul)
