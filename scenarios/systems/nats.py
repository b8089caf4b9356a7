"""A lock in a JetStream key-value bucket (https://docs.nats.io/nats-concepts/jetstream/key-value-store): created where there
is none, updated by its revision to renew it, removed by its revision. The bucket's TTL is the lease, the revision the fence."""

import base64
import json
import secrets

from fencepost_worker import Held, Lock, run
from wire import Wire


def message(wire):
    """The payload of the next message. A line of the protocol that is none is dealt with here."""
    while True:
        line = wire.file.readline()
        if not line.endswith(b"\n"):
            raise ConnectionResetError("the server closed the connection")
        word, *rest = line.split()
        if word == b"PING":
            wire.sock.sendall(b"PONG\r\n")
        elif word == b"-ERR":
            raise ConnectionError(line.decode())
        elif word == b"MSG":
            return json.loads(wire.exactly(int(rest[-1]) + 2))


class Nats(Lock):
    promises = {"fence": True}
    wire = None
    bucket = "locks"

    def open(self):
        """Connects without creating the bucket."""
        self.wire = Wire(self.setup, message, lambda reason: setattr(self, "wire", None))
        self.inbox = f"_INBOX.{secrets.token_hex(8)}"
        hello = {"verbose": False, "pedantic": False, "headers": True, "lang": "python", "version": "1", "protocol": 1}
        self.wire.sock.sendall(f"CONNECT {json.dumps(hello)}\r\nSUB {self.inbox} 1\r\n".encode())

    def connect(self):
        self.open()
        age = round(self.setup.ttl * 1e9)
        stream = {"name": f"KV_{self.bucket}", "subjects": [f"$KV.{self.bucket}.>"], "max_msgs_per_subject": 1,
                  "max_age": age, "duplicate_window": age, "discard": "new", "storage": "file", "num_replicas": 1}
        # The first client's request sets the lease. A bucket for each length would let clients miss each other's locks.
        said = self.ask(f"$JS.API.STREAM.CREATE.KV_{self.bucket}", json.dumps(stream))
        if "error" in said:
            said = self.ask(f"$JS.API.STREAM.INFO.KV_{self.bucket}", "")
        if "error" in said:
            self.wire.sock.close()
            self.wire = None
            raise RuntimeError(said["error"]["description"])
        self.ttl = said["config"]["max_age"] / 1e9

    def ask(self, subject, data, **headers):
        if self.wire is None:
            self.connect()
        head = "".join(f"{name.replace('_', '-')}: {value}\r\n" for name, value in headers.items())
        head = f"NATS/1.0\r\n{head}\r\n" if head else ""
        sizes = f"{len(head)} {len(head) + len(data)}" if head else len(data)
        word = "HPUB" if head else "PUB"
        return self.wire.ask(f"{word} {subject} {self.inbox} {sizes}\r\n{head}{data}\r\n".encode())

    def put(self, key, owner, revision, **headers):
        """The new revision; none where the last one is another."""
        if self.wire is None:
            self.connect()
        subject = f"$KV.{self.bucket}.{key}"
        said = self.ask(subject, owner, Nats_Expected_Last_Subject_Sequence=revision, **headers)
        if "error" not in said:
            return said["seq"]
        if said["error"].get("err_code") == 10071:  # wrong last sequence
            return None
        raise RuntimeError(said["error"]["description"])

    def last(self, key):
        """Revision and owner, which is empty where the lock was released."""
        said = self.ask(f"$JS.API.STREAM.MSG.GET.KV_{self.bucket}", json.dumps({"last_by_subj": f"$KV.{self.bucket}.{key}"}))
        if "error" in said and said["error"].get("err_code") != 10037:  # no message found
            raise RuntimeError(said["error"]["description"])
        found = said.get("message")
        return (found["seq"], base64.b64decode(found.get("data", "")).decode()) if found else (0, "")

    def update(self, held, value, **headers):
        """Whether the grant was still held. A renewal whose response was lost may have changed its revision."""
        while (revision := self.put(held.key, value, held.handle, **headers)) is None:
            current, holder = self.last(held.key)
            if holder != held.owner:
                return False
            held.handle = current
        if value:  # The revision of a release must not match again.
            held.handle = revision
        return True

    def acquire(self, ask):
        owner = secrets.token_hex(12)
        revision = self.put(ask.key, owner, 0)
        if revision is None:
            released, holder = self.last(ask.key)
            revision = None if holder else self.put(ask.key, owner, released)
        return Held(owner, revision, self.ttl, handle=revision) if revision else None

    def renew(self, held):
        return self.update(held, held.owner)

    def release(self, held):
        return self.update(held, "", KV_Operation="DEL")


if __name__ == "__main__":
    run(Nats)
