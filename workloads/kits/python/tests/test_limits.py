"""The kit copes with many descriptors and with long errors."""

import fcntl
import resource
import socket
import unittest
from unittest.mock import patch

from fencepost_worker import Lock
from fencepost_worker.lines import LONGEST_ERROR
from fencepost_worker.witness import Witness
from test_modes import Session


class Verbose(Lock):
    def acquire(self, ask):
        raise RuntimeError("." * 2_000_000)


class Limits(unittest.TestCase):
    def test_the_connection_to_the_store_may_have_a_high_descriptor(self):
        _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        ours, theirs = socket.socketpair()
        with ours, theirs:
            witness = Witness("", 1)
            witness.sock = socket.socket(fileno=fcntl.fcntl(ours, fcntl.F_DUPFD, 1024))
            witness.file = witness.sock.makefile("rb")
            witness.open()
            self.assertIsNotNone(witness.sock)

            theirs.close()
            witness.open()
            self.assertIsNone(witness.sock)

    def test_a_huge_error_fits_into_a_line(self):
        with patch("traceback.print_exc"):
            response = Session(Verbose).call("acquire", key="a")
        self.assertEqual(len(response["error"]), LONGEST_ERROR)
