# A worker for the queue in queue.mjs, using only the standard library.
# It doesn't renew its claims, so each task must finish within a minute.
import json
import os
import time
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen


def call(method, path, headers={}):
    url = os.environ.get("REPRAM_URL", "http://localhost:8080") + path
    try:
        return urlopen(Request(url, b"" if method == "PUT" else None, headers, method=method))
    except HTTPError as error:
        if error.code not in (404, 412):  # the key is gone, or another worker holds the claim
            raise


while tasks := json.load(call("GET", "/v1/keys?prefix=queue/"))["keys"]:
    for task in map(quote, tasks):
        claim = call("PUT", f"/v1/data/claims/{task}?ttl=60", {"If-None-Match": "*"})
        if claim and (found := call("GET", f"/v1/data/{task}?consistency=quorum")):
            print("done", found.read().decode(), flush=True)
            call("DELETE", f"/v1/data/{task}")
        if claim:
            call("DELETE", f"/v1/data/claims/{task}", {"If-Match": claim.headers["ETag"]})
    time.sleep(0.2)
