"""During a run, the kit gives `threading` no timeout, because some builds of Python measure it on the wall clock."""

import threading
import unittest
from typing import ClassVar
from unittest.mock import patch

from fencepost_worker import Elector, Held, Lock
from test_modes import Library, Session

# The tests themselves wait up to 20 s for a line, which must not be recorded.
TIMEOUT_OF_SESSION = 19


class Plain(Lock):
    def acquire(self, ask):
        return None if ask.key == "busy" else Held(ask.key, ttl=ask.ttl)


class Cancellable(Plain):
    promises: ClassVar = {"cancellable": True}

    def cancel(self, ask):
        pass


class Monitored(Library):
    def is_held(self, held):
        return False


class Hanging(Library):
    def is_held(self, held):
        threading.Event().wait()


class NeverElected(Elector):
    def start(self, ask, campaign):
        return lambda: None


class Waits(unittest.TestCase):
    def setUp(self):
        self.timeouts = []
        wait = threading.Condition.wait

        def record(condition, timeout=None):
            if timeout and timeout < TIMEOUT_OF_SESSION:
                self.timeouts.append(timeout)
            return wait(condition, timeout)

        self.enterContext(patch.object(threading.Condition, "wait", record))

    def test_a_busy_lock_is_retried(self):
        response = Session(Plain).call("acquire", key="busy", wait_ms=100)
        self.assertEqual((response["error"], self.timeouts), ("busy", []))

    def test_a_cancellation_ends_the_pause_between_attempts(self):
        session = Session(Cancellable)

        def cancel_during_a_long_pause(*_):
            session.send(cancel=session.id)
            return 100_000

        with patch("random.uniform", cancel_during_a_long_pause):
            session.start("acquire", key="busy", wait_ms=600_000)
            self.assertEqual(session.response()["error"], "cancelled")

    def test_a_lease_ends(self):
        session = Session(Plain)
        session.call("acquire", key="a", ttl_ms=200)
        self.assertEqual((session.lines.get(timeout=20)["reason"], self.timeouts), ("deadline", []))

    def test_a_library_is_polled(self):
        session = Session(Monitored)
        session.call("acquire", key="a")
        self.assertEqual((session.lines.get(timeout=20)["reason"], self.timeouts), ("is_held is false", []))

    def test_a_ping_stops_waiting_for_a_library(self):
        session = Session(Hanging)
        session.call("acquire", key="a")
        self.assertEqual((session.claims(), self.timeouts), ([], []))

    def test_a_campaign_is_given_up(self):
        response = Session(NeverElected).call("acquire", key="a", ttl_ms=200)
        self.assertIn("the candidate was stopped", response["error"])
        self.assertEqual(self.timeouts, [])
