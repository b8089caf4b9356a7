"""Bugs for a copy of the track record's Raft service, in which a server survives a fault of its storage."""

import json

from server import Node


class SkipsFailedWrite(Node):
    """Each command is also written to a journal. If that write fails, the command is skipped."""

    def apply(self, command):
        try:
            with open(self.data / "journal", "a") as journal:
                journal.write(json.dumps(command) + "\n")
        except OSError as error:
            self.say(f"skips a command: {error}")
            return 0

        return super().apply(command)


class IgnoresDamagedSnapshot(Node):
    """If the snapshot cannot be read, the server starts at the snapshot's position, but without its locks."""

    def write(self, name, rows, append=False, sync=True):
        if name == "snapshot":
            super().write("position", [{"index": rows[0]["index"], "term": rows[0]["term"]}])
        super().write(name, rows, append, sync)

        # Like most servers, this one keeps its log open, so the fault chooses the snapshot.
        if name == "wal":
            self.open_log = (self.data / name).open()

    def read(self, name):
        try:
            return super().read(name)
        except ValueError as error:
            self.say(f"cannot read {name}: {error}")
            return [{**super().read("position")[0], "state": self.dump()}]
