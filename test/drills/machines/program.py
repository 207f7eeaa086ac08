"""The Python program of the `machines` drill. It does the same as program.ts."""

import itertools
import time
from typing import Optional

import repram

PAUSE_SECONDS = 0.1


class Program:
    def __init__(self) -> None:
        self.client = repram.connect()
        self.claim: Optional[repram.Claim] = None
        self.count: Optional[int] = None

    def write_and_read(self, text: str) -> None:
        self.client.put("python/note", text)
        read = self.client.get("python/note")
        if read != text:
            raise ValueError(f"wrote {text}, but read {read}")

    def count_once(self) -> None:
        before = self.count
        # If the call raises, it may still have counted.
        self.count = None
        self.count = self.client.increment("python/count").value
        if before is not None and self.count != before + 1:
            raise ValueError(f"counted from {before} to {self.count}")

    def hold_lock(self) -> None:
        if self.claim is None:
            self.claim = self.client.claim("python/lock")
        try:
            self.claim.check()
        except repram.ClaimLost:
            self.claim = None
            raise


program = Program()
for number in itertools.count():
    try:
        program.write_and_read(f"round {number}")
        program.count_once()
        program.hold_lock()
        print("ok", flush=True)
    except (repram.ClientError, ValueError) as error:
        print(repr(error), flush=True)
    time.sleep(PAUSE_SECONDS)
