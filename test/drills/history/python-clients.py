"""Runs the history drill's Python clients. Reads one `ClientCall` per line, and prints its `ClientResult`.

Usage: python-clients.py URL...
Client number `first` prefers that URL. Even numbers use threads, and odd numbers use asyncio.
"""

import asyncio
import json
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor

import repram

URLS = sys.argv[1:]
clients = {}


async def perform(first, verb, key="", value=None, etag="*", ttl=None):
    if first not in clients:
        clients[first] = (repram.connect_async if first % 2 else repram.connect)(URLS[first:] + URLS[:first])
    client = clients[first]

    def call(method, *arguments, **options):
        return method(*arguments, **options) if first % 2 else asyncio.to_thread(method, *arguments, **options)

    if verb == "close":
        await call(clients.pop(first).close)
        return {"outcome": "done"}
    if verb == "read":
        entry = await call(client.get_entry, key)
        return {"outcome": "done", "value": entry.text(), "version": entry.version} if entry else {"outcome": "unmet"}
    if verb == "delete":
        return {"outcome": "done" if await call(client.delete, key, etag=etag) else "unmet"}
    if verb == "put":
        return {"outcome": "done" if (await call(client.put, key, value, ttl)).quorum else "unknown"}
    if verb == "create":
        decided = await call(client.create, key, value, ttl, hold=True)
    else:
        decided = await call(client.replace, key, value, etag=etag, ttl=ttl, hold=True)
    return {"outcome": "done", "fence": decided.fence} if decided else {"outcome": "unmet"}


async def answer(call):
    try:
        result = await perform(**call)
    except repram.ClientError as error:
        result = {"outcome": "unknown" if isinstance(error, repram.OutcomeUnknown) else "failed"}
    except Exception:
        result = {"crash": traceback.format_exc()}
    print(json.dumps({"first": call["first"], **result}), flush=True)


async def main():
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(len(URLS) + 1))
    # The event loop holds its tasks only weakly.
    running = {}
    while line := await asyncio.to_thread(sys.stdin.readline):
        call = json.loads(line)
        running[call["first"]] = asyncio.create_task(answer(call))


asyncio.run(main())
