"""Makes calls through each system's own Python client, with its default options. The formats are in orders.ts."""

from __future__ import annotations

import asyncio
import importlib
import json
import sys
import time
from typing import Any, Callable, Dict, Iterator

sys.path.insert(0, "clients/python")

VALUE = b"x" * 1024
HOUR = 3600
EXISTING_KEYS = 6400
WAIT_MS = 5000

Calls = Dict[str, Callable[[str], Any]]


def key_of(index: int) -> str:
    return f"task-{index * 0x9E3779B1 % 2**32:010}"


def calls_of(setup: Dict[str, Any], is_async: bool) -> Calls:
    if setup["system"] == "repram":
        repram = importlib.import_module("repram")
        client = (repram.connect_async if is_async else repram.connect)([f"127.0.0.1:{p}" for p in setup["ports"]])
        return {
            "put": lambda key: client.put(key, VALUE),
            "get": client.get_bytes,
            "getLocal": lambda key: client.get_bytes(key, quorum=False),
        }
    redis = importlib.import_module("redis.asyncio" if is_async else "redis").Redis(port=setup["ports"][0])
    return {
        "put": lambda key: redis.pipeline(transaction=False).set(key, VALUE, ex=HOUR).wait(1, WAIT_MS).execute(),
        "get": redis.get,
        "getLocal": redis.get,
    }


def check(key: str, result: object) -> None:
    if not result:
        raise RuntimeError(f"the call for {key} failed")


async def work(call: Callable[[str], Any], keys: Iterator[str]) -> None:
    for key in keys:
        check(key, await call(key))


async def main() -> None:
    setup = json.loads(sys.argv[1])
    blocking = calls_of(setup, False)
    asynchronous = calls_of(setup, True)
    for line in sys.stdin:
        order = json.loads(line)
        name = order["call"]
        count = order["count"]
        is_read = name in ("get", "getLocal")
        keys = iter([key_of(i % EXISTING_KEYS if is_read else order["first"] + i) for i in range(count)])
        start = time.perf_counter()
        if order["atOnce"] == 1:
            for key in keys:
                check(key, blocking[name](key))
        else:
            await asyncio.gather(*(work(asynchronous[name], keys) for _ in range(order["atOnce"])))
        print(count / (time.perf_counter() - start), flush=True)


asyncio.run(main())
