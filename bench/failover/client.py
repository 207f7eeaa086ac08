"""The Python program of `--only failover`. It mirrors client.ts, with a thread for each kind of call."""

from __future__ import annotations

import itertools
import json
import os
import random
import sys
import time
import uuid
from concurrent.futures import Future, ThreadPoolExecutor
from threading import Event
from typing import Callable, Dict, List

sys.path.insert(0, "clients/python")

from repram import Claim, Repram, connect

Timed = Callable[[], object]

TASK = "x" * 64
HELD_CLAIMS = 10
RENEWAL_SECONDS = 5
RETRY_SECONDS = 0.02


def connect_to(ports: List[int]) -> Repram:
    return connect([f"127.0.0.1:{port}" for port in ports])


setup = json.loads(sys.argv[1])
other = connect_to(setup["survivors"])
prefix = str(uuid.uuid4())
threads = ThreadPoolExecutor(64)
arrivals: Dict[str, Event] = {}
failure = Event()
sample: Dict[str, float] = {}
paused_since: Dict[str, float] = {}
held: List[Claim] = []


def arrival(key: str) -> Event:
    return arrivals.setdefault(key, Event())


def waiting(wait: Timed, provide: Timed) -> Timed:
    result: Future[object] = threads.submit(wait)
    return lambda: (provide(), result.result())


def take(own: Repram, _key: str) -> Timed:
    def finish() -> None:
        task = own.queue(f"{prefix}-take").take(wait=5)
        if not (task and task.done()):
            raise RuntimeError("the task was not finished")

    other.queue(f"{prefix}-take").add(TASK)
    return finish


def outcome(own: Repram, _key: str) -> Timed:
    name = f"{prefix}-outcome"
    other.queue(name).add(TASK, result_ttl=600)
    task = other.queue(name).take(wait=5)
    if task is None:
        raise RuntimeError("the task was not handed out")
    return waiting(lambda: own.queue(name).wait(task.id), task.done)


STEPS: Dict[str, Callable[[Repram, str], Timed]] = {
    "get": lambda own, key: lambda: own.get(key),
    "put": lambda own, key: lambda: own.put(key, TASK),
    "update": lambda own, key: lambda: own.update(key, lambda _: TASK),
    "increment": lambda own, key: lambda: own.increment(key),
    "claim": lambda own, key: lambda: own.claim(key).release(),
    "add": lambda own, _: lambda: own.queue(f"{prefix}-add").add(TASK),
    "take": take,
    "value": lambda own, key: waiting(lambda: own.wait(key), lambda: other.put(key, TASK)),
    "watch": lambda _, key: waiting(arrival(key).wait, lambda: other.put(key, TASK)),
    "worker": lambda _, key: waiting(arrival(key).wait, lambda: other.queue(f"{prefix}-worker").add(key)),
    "turn": lambda own, key: waiting(lambda: own.claim(key).release(), other.claim(key).release),
    "outcome": outcome,
}


def note_error(kind: str, error: object) -> None:
    sample[f"{kind}.threw"] = sample.get(f"{kind}.threw", 0) + 1
    if sample[f"{kind}.threw"] == 1:
        print(f"  {kind} threw in Python: {error!r}", file=sys.stderr)


def end_pause(kind: str) -> None:
    now = time.monotonic()
    ms = 1000 * (now - paused_since.pop(kind, now))
    if failure.is_set():
        sample[kind] = max(sample.get(kind, 0), ms)


def repeat(kind: str, own: Repram) -> None:
    for count in itertools.count():
        interruption = Event() if failure.is_set() else failure
        try:
            finish = STEPS[kind](own, f"{prefix}/{kind}/{count}")
            if kind not in paused_since:
                interruption.wait(0.5 + random.random())
                paused_since[kind] = time.monotonic()
            finish()
            end_pause(kind)
        except Exception as error:
            note_error(kind, error)
            time.sleep(RETRY_SECONDS)


def listen(kind: str, own: Repram) -> None:
    try:
        if kind == "watch":
            for change in own.watch(f"{prefix}/watch/", existing=True):
                arrival(change.key).set()
        elif kind == "worker":
            queue = own.queue(f"{prefix}-worker")
            queue.work(lambda task: arrival(task.text()).set(), on_error=lambda error, _: note_error(kind, error))
    except Exception as error:
        note_error(kind, error)


def start() -> None:
    for kind in STEPS:
        own = connect_to(setup["ports"])
        threads.submit(listen, kind, own)
        threads.submit(repeat, kind, own)
    for index in range(HELD_CLAIMS):
        held.append(connect_to(setup["ports"]).claim(f"{prefix}/held/{index}"))
        time.sleep(RENEWAL_SECONDS / HELD_CLAIMS)


def observe(seconds: float) -> None:
    failure.set()
    time.sleep(seconds)
    for kind in list(paused_since):
        end_pause(kind)
    sample["lost"] = sum(not claim.held for claim in held)


try:
    for line in sys.stdin:
        order = json.loads(line)
        start() if order["phase"] == "start" else observe(order["seconds"])
        print(json.dumps(dict(sample)), flush=True)
except Exception as error:
    note_error("the program", error)
finally:
    # A normal exit would wait for the threads.
    os._exit(0)
