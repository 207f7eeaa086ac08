"""
The two ways to wait: by blocking, and in an event loop.

All protocol logic is written once, as coroutines that wait only through an `Io`. The blocking `Io` never suspends,
so `run_blocking` can drive a coroutine to its end without an event loop.
"""

from __future__ import annotations

import asyncio
import inspect
import ipaddress
import os
import socket
import sys
import threading
import weakref
from concurrent.futures import Future
from concurrent.futures import TimeoutError as FutureTimeout
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from math import inf
from typing import (
    Any,
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Generator,
    Hashable,
    List,
    Optional,
    Protocol,
    TypeVar,
    Union,
)

from ._clock import CallClock, now
from ._errors import Ended
from ._threads import start_named_thread, start_thread

_T = TypeVar("_T")

# Maximum interval between checks for cancellation, in seconds.
TICK = 0.5

# How often asyncio checks for something that a thread may change, in seconds.
POLL = 0.05


def run_blocking(call: Awaitable[_T]) -> _T:
    try:
        call.__await__().send(None)
    except StopIteration as end:
        result: _T = end.value
        return result
    raise RuntimeError("a blocking call tried to wait for an event loop")


def iterate_blocking(items: AsyncGenerator[_T, None]) -> Generator[_T, None, None]:
    """Like `run_blocking`, for a generator."""
    try:
        while True:
            # A running event loop would adopt the generators that start now, and close them when it ends.
            hooks = sys.get_asyncgen_hooks()
            sys.set_asyncgen_hooks(None, None)
            try:
                item = run_blocking(items.__anext__())
            finally:
                sys.set_asyncgen_hooks(*hooks)
            yield item
    except StopAsyncIteration:
        pass
    finally:
        run_blocking(items.aclose())


def in_thread(call: Callable[[], _T], daemon: bool = True, or_here: bool = False) -> Future[_T]:
    """
    Runs `call` in a new thread. An executor would run out of threads, and would keep the program alive.

    If no thread can start, as in an exit handler of Python 3.12, this raises `RuntimeError`. With `or_here`, it blocks
    and runs `call` itself instead.
    """
    future: Future[_T] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(call())
        except BaseException as error:
            future.set_exception(error)

    try:
        start_named_thread(run, daemon)
    except RuntimeError:
        if not or_here:
            raise
        run()
    return future


def in_background(call: Callable[[], object]) -> bool:
    """Starts a daemon thread, and returns whether that worked. Unlike `Thread.start`, it is safe to interrupt."""
    try:
        start_thread(call)
    except RuntimeError:  # No thread can start while the program exits.
        return False
    return True


@asynccontextmanager
async def closing(items: AsyncGenerator[_T, None]) -> AsyncIterator[AsyncGenerator[_T, None]]:
    """`async for` doesn't close a generator, and `contextlib.aclosing` needs Python 3.10."""
    try:
        yield items
    finally:
        await items.aclose()


async def is_done_within(future: asyncio.Future[Any], seconds: float) -> bool:
    """Like `asyncio.wait` for one future, at half the cost."""
    loop = future.get_loop()
    woken = loop.create_future()

    def wake(_: object = None) -> None:
        if not woken.done():
            woken.set_result(None)

    timer = None if seconds == inf else loop.call_later(seconds, wake)
    future.add_done_callback(wake)
    try:
        await woken
    finally:
        future.remove_done_callback(wake)
        if timer is not None:
            timer.cancel()
    return future.done()


def _look_up(host: str, port: int) -> List[Any]:
    # No keyword arguments: eventlet's `getaddrinfo` may call the type `socktype`.
    return socket.getaddrinfo(host, port, socket.AF_UNSPEC, socket.SOCK_STREAM)


class Stop(Protocol):
    """The part of `threading.Event` that cancels a call."""

    def set(self) -> None: ...
    def is_set(self) -> bool: ...
    def wait(self, timeout: float) -> bool: ...


class _Blocking:
    """Waits by blocking the thread."""

    def owner(self) -> Hashable:
        """Connections and queues belong to one process. A forked child must not share them with its parent."""
        return os.getpid()

    async def wait(self, event: Stop, seconds: float, step: float = POLL) -> None:
        event.wait(max(0, seconds))

    def turn(self) -> Future[Any]:
        return Future()

    def resolve_turn(self, turn: Any, result: object) -> None:
        turn.set_result(result)

    async def wait_for(self, turn: Any, seconds: float, step: float = TICK) -> None:
        with suppress(FutureTimeout):
            turn.result(max(0, min(seconds, step)))

    async def resolve(self, host: str, port: int, _clock: CallClock) -> List[Any]:
        return _look_up(host, port)

    async def result_of(self, returned: object, _limits: Limits) -> object:
        return returned


class Asyncio:
    """Waits in the running event loop."""

    def owner(self) -> Hashable:
        return os.getpid(), weakref.ref(asyncio.get_running_loop())

    async def wait(self, event: Stop, seconds: float, step: float = POLL) -> None:
        end = now() + seconds
        while not event.is_set() and now() < end:  # noqa: ASYNC110
            await asyncio.sleep(min(end - now(), step))

    def turn(self) -> asyncio.Future[Any]:
        return asyncio.get_running_loop().create_future()

    def resolve_turn(self, turn: Any, result: object) -> None:
        """Any thread may call this."""
        with suppress(RuntimeError):  # The loop has ended.
            turn.get_loop().call_soon_threadsafe(turn.set_result, result)

    async def wait_for(self, turn: Any, seconds: float, step: float = TICK) -> None:
        await is_done_within(turn, seconds)

    async def resolve(self, host: str, port: int, clock: CallClock) -> List[Any]:
        try:
            ipaddress.ip_address(host)
        except ValueError:
            addresses = asyncio.wrap_future(in_thread(partial(_look_up, host, port), or_here=True))
            try:
                while not addresses.done():
                    began = clock.now()
                    await is_done_within(addresses, TICK)
                    clock.waited(began, TICK)
            finally:
                addresses.cancel()
            return addresses.result()
        return _look_up(host, port)

    async def result_of(self, returned: object, limits: Limits) -> object:
        """Awaits what the caller's function returned, within the limits."""
        if not inspect.isawaitable(returned):
            return returned
        task = asyncio.ensure_future(returned)
        try:
            while not await is_done_within(task, min(limits.until - now(), TICK)):
                limits.check()
        finally:
            task.cancel()
        return task.result()


Io = Union[_Blocking, Asyncio]


@dataclass(frozen=True)
class Limits:
    """The caller's cancellation event and deadline, and how it waits."""

    stop: Stop = field(default_factory=threading.Event)
    until: float = inf
    grace: float = 0
    """A request that has started may run for this many seconds before these limits apply to it."""
    io: Io = _Blocking()
    gives_up: Optional[Callable[[], bool]] = None
    """Once this returns true, the attempt in flight times out, and no repeat follows."""
    timeout: Optional[float] = None
    """Replaces the client's timeout. Unlike `until`, it ends a call with an error that says what has happened."""
    timeout_end: float = inf
    """When `timeout` ends, if all requests of the call share it."""

    def has_given_up(self) -> bool:
        return self.gives_up is not None and self.gives_up()

    def timeout_left(self) -> float:
        return inf if self.timeout is None else min(self.timeout, self.timeout_end - now())

    def before_timeout(self) -> Limits:
        return self if self.timeout is None else self.before(now() + self.timeout_left())

    def before(self, end: float) -> Limits:
        return replace(self, until=min(self.until, end))

    def check(self) -> None:
        if self.stop.is_set() or now() >= self.until:
            raise Ended("the client was closed")

    async def pause(self, seconds: float, step: float = POLL) -> None:
        """An event loop checks `stop` every `step` seconds."""
        self.check()
        if seconds > 0:
            await self.io.wait(self.stop, min(seconds, self.until - now()), step)
            self.check()
