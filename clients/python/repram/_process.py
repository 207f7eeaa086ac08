"""How workers deal with forks and signals."""

from __future__ import annotations

import inspect
import os
import secrets
import signal
import threading
import traceback
from typing import Set

# The tasks that `work` is running in this process.
running_tasks: Set[object] = set()

_worker_id = secrets.token_hex(8)
_forking = threading.local()


def worker_id() -> str:
    """Names this process, so that the nodes can tell which tasks crashed together."""
    return _worker_id


def is_shutdown(error: BaseException) -> bool:
    """Whether this is Ctrl-C, or `sys.exit` in a signal handler. A task's own `sys.exit` is a failure."""
    if not isinstance(error, SystemExit):
        return isinstance(error, KeyboardInterrupt)
    handlers = (getattr(handler, "func", handler) for handler in map(signal.getsignal, signal.valid_signals()))
    codes = [handler.__code__ for handler in handlers if inspect.isfunction(handler) or inspect.ismethod(handler)]
    return any(frame.f_code in codes for frame, _ in traceback.walk_tb(error.__traceback__))


def _before_fork() -> None:
    """Holds SIGTERM back, because a child may get it before it has dropped the handler."""
    has_handler = running_tasks and callable(signal.getsignal(signal.SIGTERM))
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM]) if has_handler else None


def _restore_mask() -> None:
    if getattr(_forking, "mask", None) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _in_child() -> None:
    """`multiprocessing.Pool` ends its children with SIGTERM. It would hang if they kept the worker's handler."""
    global _worker_id
    _worker_id = secrets.token_hex(8)
    running_tasks.clear()
    try:
        if getattr(_forking, "mask", None) is not None:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
    finally:
        _restore_mask()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_restore_mask, after_in_child=_in_child)
