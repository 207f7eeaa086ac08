"""Keeps a client to one enclave, because each enclave has its own values and locks."""

from __future__ import annotations

import json
import logging
from typing import Dict, Iterable, Optional

from ._errors import NotReachable


class OwnEnclave:
    """
    The client changes its enclave only if all its URLs have left it. A node that names no enclave is always used.

    Threads share this without a lock, because a fork or a signal handler could leave a lock taken forever.
    """

    def __init__(self, urls: Iterable[str]):
        # Each node's enclave. It is `None` until the node was asked, and empty if it names none.
        self.of: Dict[str, Optional[str]] = dict.fromkeys(urls)
        # Our enclave, under the key 0. `setdefault` lets only one thread choose it.
        self._ours: Dict[int, str] = {}
        # The node that was used last. It may name its enclave only later.
        self._used = ""
        self._warnings: Dict[str, str] = {}

    def heard(self, url: str, name: str) -> None:
        if name != self.of[url]:
            self.of[url] = name
            self._update()
            self._warn_of([url])

    def heard_health(self, url: str, body: bytes) -> None:
        """Upstream nodes name their enclave only in this body."""
        try:
            name = json.loads(body)["enclave"]
        except (ValueError, LookupError, TypeError):
            name = None
        self.heard(url, name if isinstance(name, str) else self.of[url] or "")

    def choose(self, name: str) -> None:
        """Without this, the first node that is used sets the enclave."""
        self._ours.setdefault(0, name)
        self._update()
        self._warn_of(self.of)

    def use(self, url: str) -> None:
        if url != self._used:
            self._used = url
            self._update()

    def is_unknown(self, url: str) -> bool:
        """Whether the node must name its enclave before it gets a call."""
        return bool(self._ours) and self.of[url] is None

    def is_outside(self, url: str) -> bool:
        return bool(self._ours) and self.of[url] not in (None, "", self._ours[0])

    def rejection(self, url: str) -> NotReachable:
        return NotReachable(
            f"{url} is in the enclave {self.of[url]!r}, not {self._ours[0]!r}, so this client doesn't use it"
        )

    def _update(self) -> None:
        used = self._used
        before = self._ours.get(0)
        name = self.of.get(used)
        if name and self._ours.setdefault(0, name) != name and all(map(self.is_outside, self.of)):
            change = f"{used} now leads to the enclave {name!r} instead of {self._ours[0]!r}"
            self._ours[0] = name
            self._warn_once(used, f"{change}, so this client sees other values and locks")
        if self._ours.get(0) != before:
            self._warn_of(self.of)

    def _warn_of(self, urls: Iterable[str]) -> None:
        for url in filter(self.is_outside, urls):
            self._warn_once(url, str(self.rejection(url)))

    def _warn_once(self, url: str, message: str) -> None:
        if self._warnings.setdefault(url, message) is message:
            logging.getLogger("repram").warning("repram: %s; all URLs must lead to one enclave", message)
