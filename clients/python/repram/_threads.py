"""
Starts all of the client's threads.

Some versions of Python, such as 3.9, crash if the program ends before a new thread has run its first instruction. So
the program waits for that after its last exit handler, and no thread starts from then on.
"""

from __future__ import annotations

import _thread
import atexit
import logging
import os
import sys
import threading
import time
from functools import cache
from typing import Callable, Dict, TypeVar

_T = TypeVar("_T")

# In seconds. After an interrupted `start_thread`, the thread may never run.
_LONGEST_WAIT = 1

# The process id for each thread that hasn't run yet. A forked child has none of its parent's threads.
_starting: Dict[object, int] = {}
_ended = threading.Event()


def start_thread(call: Callable[[], object]) -> int:
    """
    Starts a daemon thread, and returns its id. Raises `RuntimeError` if no thread can start. It avoids `Thread.start`,
    which can replace a signal handler's exception with a `KeyError`.
    """
    return _guarded(call, lambda run: _thread.start_new_thread(run, ()))


def start_named_thread(call: Callable[[], object], daemon: bool) -> None:
    """Like `start_thread`, for a thread that `threading` must know, because it runs user code or delays the exit."""
    _guarded(call, lambda run: threading.Thread(target=run, name="repram call", daemon=daemon).start())


def _guarded(call: Callable[[], object], start: Callable[[Callable[[], None]], _T]) -> _T:
    token = object()

    def run() -> None:
        _starting.pop(token, None)
        call()

    _starting[token] = os.getpid()
    try:
        if _ended.is_set():
            raise RuntimeError("cannot start a thread, because the program has ended")
        return start(run)
    except RuntimeError:
        _starting.pop(token, None)
        raise


@cache
def warn_if_threads_are_off() -> None:
    """Warns once. Without `--enable-threads`, an idle uWSGI worker keeps the GIL, so other threads don't run."""
    if not getattr(sys.modules.get("uwsgi"), "has_threads", True):
        logging.getLogger("repram").warning(
            "repram: uWSGI runs without threads, so kept values, locks and task leases aren't renewed between "
            "requests; start uWSGI with --enable-threads"
        )


class _AfterExitHandlers:
    """
    The program's own exit handlers can run after ours, and need threads to fail over. So this handler acts when
    `atexit` drops it, which CPython does after all handlers have run.
    """

    # The process that has run this handler. `multiprocessing` drops a forked child's handlers without running them.
    _pid = 0

    def __call__(self) -> None:
        self._pid = os.getpid()

    def __del__(self) -> None:
        # If an exit handler has imported this module, CPython drops this handler unrun. It does so from C, with no
        # Python caller, unlike `multiprocessing`.
        if self._pid == os.getpid() or sys._getframe().f_back is None:
            _ended.set()
            end = time.monotonic() + _LONGEST_WAIT
            while os.getpid() in list(_starting.values()) and time.monotonic() < end:
                time.sleep(0.001)


atexit.register(_AfterExitHandlers())
