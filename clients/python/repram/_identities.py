"""Remembers what each node has said about itself, and keeps a client to one cluster."""

from __future__ import annotations

import json
import logging
import urllib.parse
from math import inf
from typing import Dict, Iterable, List, NamedTuple, Set

from ._clock import now
from ._enclave import OwnEnclave
from ._errors import ClientError, NotReachable, with_code
from ._request import Answer
from ._survey import majority_of

# A node of another cluster is asked again after this many seconds, because the clusters may have merged.
_RECHECK = 1


class Identity(NamedTuple):
    cluster: str = ""
    said_at: float = -inf

    @property
    def is_known(self) -> bool:
        """Whether the node has answered a health check or a deadline."""
        return self.said_at > -inf


class Identities:
    """
    Before its first call, a client with several URLs chooses the cluster and the enclave of most nodes that answer. If
    most of them name no cluster id, the first node that is used with an id sets the cluster.

    A URL is ours once it has named the same id as a URL that is ours. It stays ours if its id changes, as after a merge
    or a complete restart. A node without an id is always used.

    Threads share this without a lock, because a fork or a signal handler could leave a lock taken forever.
    """

    def __init__(self, urls: Iterable[str]):
        self.of = dict.fromkeys(urls, Identity())
        self.enclave = OwnEnclave(self.of)
        self.is_chosen = len(self.of) == 1
        # The nodes whose latest response named a release that is too old.
        self.too_old: Set[str] = set()
        self._used: Set[str] = set()
        # The first URL that became ours, under the key 0. `setdefault` lets only one thread choose it.
        self._first: Dict[int, str] = {}
        self._ours: Set[str] = set()
        self._our_ids: Set[str] = set()
        self._warned: Set[str] = set()

    def heard(self, url: str, answer: Answer) -> None:
        """`answer` is a health check or has the cluster time. Only those answers say who the node is."""
        before = self.of[url].cluster
        cluster = answer.headers.get("x-repram-cluster-id", "")
        self.of[url] = Identity(cluster, now())
        if enclave := answer.headers.get("x-repram-enclave"):
            self.enclave.heard(url, urllib.parse.unquote(enclave))
        if cluster != before:
            self._update(url)

    def heard_too_old(self, url: str, error: ClientError) -> None:
        """Warns if calls can fail over, because the program then sees no error."""
        if len(self.of) > 1 and url not in self.too_old:
            logging.getLogger("repram").warning("repram: %s", error)
        self.too_old.add(url)

    def choose(self, answered: List[str]) -> None:
        """Raises if no cluster or enclave has most of these nodes."""
        ids = {url: self.of[url].cluster for url in answered}
        named = list(filter(None, ids.values()))
        cluster = majority_of(named)
        in_cluster = [url for url in answered if ids[url] in ("", cluster)]
        enclaves = list(filter(None, map(self.enclave.of.get, in_cluster)))
        enclave = majority_of(enclaves)
        if (named and not cluster) or (enclaves and not enclave):
            places = (f"{url} (cluster {ids[url] or 'unknown'}, enclave {self.enclave.of[url]!r})" for url in answered)
            message = (
                f"the URLs lead to different clusters or enclaves, and none has most of them: {', '.join(places)}; "
                "list only the nodes of one enclave"
            )
            raise with_code(NotReachable(message), "different_clusters")
        if enclave:
            self.enclave.choose(enclave)
        if 2 * len(named) >= len(answered):
            self._adopt(self._first.setdefault(0, next(url for url in in_cluster if ids[url])))
        self.is_chosen = True
        # This warns at once.
        for url in filter(self.is_foreign, answered):
            self.rejection(url)

    def use(self, url: str) -> None:
        self.enclave.use(url)
        if url not in self._used:
            self._used.add(url)
            self._update(url)

    def _update(self, url: str) -> None:
        cluster = self.of[url].cluster
        if cluster and url in self._used:
            self._adopt(self._first.setdefault(0, url))
        if url in self._ours or cluster in self._our_ids:
            self._adopt(url)

    def _adopt(self, url: str) -> None:
        """Only a new id needs a look at the other URLs."""
        self._ours.add(url)
        cluster = self.of[url].cluster
        if cluster and cluster not in self._our_ids:
            self._our_ids.add(cluster)
            self._ours.update([other for other, identity in self.of.items() if identity.cluster == cluster])

    def needs_check(self, url: str) -> bool:
        """Whether the node must say who it is before it gets a call."""
        if url in self.too_old or not self.is_chosen:
            return True
        identity = self.of[url]
        if self.enclave.is_unknown(url) or (self.enclave.is_outside(url) and identity.said_at < now() - _RECHECK):
            return True
        if url in self._ours or not self._first:
            return False
        return not identity.is_known or (identity.cluster != "" and identity.said_at < now() - _RECHECK)

    def is_foreign(self, url: str) -> bool:
        if url in self._ours or not self._first or not self.of[url].cluster:
            return False
        # Another thread may be in the middle of an update.
        self._adopt(self._first[0])
        self._update(url)
        return url not in self._ours

    def compare_peers(self, url: str, topology: bytes) -> None:
        """Makes the node ours if one of its peers, dead or alive, is ours."""
        try:
            lists = json.loads(topology)
            peers = {(peer["address"].lower(), peer["http_port"]) for peer in lists["peers"] + lists.get("dead", [])}
        except (ValueError, LookupError, TypeError, AttributeError):
            return
        places = map(urllib.parse.urlsplit, self._ours.copy())
        if any((place.hostname, place.port or (443 if place.scheme == "https" else 80)) in peers for place in places):
            self._adopt(url)

    def rejection(self, url: str) -> NotReachable:
        """Returns the error for a foreign node, and warns the first time."""
        message = (
            f"{url} belongs to another cluster than {self._first[0]}, so this client doesn't use it; "
            "give the client the URLs of one cluster"
        )
        if url not in self._warned:
            self._warned.add(url)
            logging.getLogger("repram").warning("repram: %s", message)
        return NotReachable(message)
