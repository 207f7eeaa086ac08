# Writes and reads a value over plain HTTP, using only the standard library.
import os
from urllib.request import Request, urlopen

url = os.environ.get("REPRAM_URL", "http://localhost:8080") + "/v1/data/notes%2Fpython"
urlopen(Request(url + "?ttl=10m", data="from Python".encode(), method="PUT"))
with urlopen(url) as answer:
    print(answer.read().decode(), "for", answer.headers["X-Remaining-TTL"], "s")
