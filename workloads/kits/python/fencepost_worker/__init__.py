"""A worker for Fencepost: write a class with acquire, renew and release, and hand it to run().

Watchdog, own deadline, stamps, points and the fenced store come with the kit; `fencepost explain worker-protocol` says what they are.
"""

from .adapters import CallbackLock, Campaign, Elector, Work
from .lock import Acquire, AsyncLock, Held, Lock, NoEffect, Setup, choose
from .store import Rejected, Store
from .worker import run

__all__ = ["Acquire", "AsyncLock", "CallbackLock", "Campaign", "Elector", "Held", "Lock", "NoEffect", "Rejected", "Setup", "Store", "Work", "choose", "run"]
