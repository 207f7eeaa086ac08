"""Learns the members of the client's enclave, so that a program outlives the machines that it was given."""

from __future__ import annotations

import logging
import urllib.parse
import weakref
from contextlib import suppress
from functools import partial
from math import inf
from typing import Callable, Dict, List, Optional, Set, Tuple

from ._clock import now
from ._errors import ClientError, NotReachable
from ._io import in_background
from ._member_list import MemberList, addresses_of, host_and_port, list_in, may_be_direct, port_of
from ._request import Answer

# Seconds until a DNS lookup that has failed or hangs is repeated.
_LOOKUP_REST = 5

_HINT = (
    "the cluster has other members, but over http a client with a token uses them only if the option 'discover' or "
    "REPRAM_DISCOVER is true"
)


class Members:
    """
    Keeps the latest list from a URL that leads straight to its node. Behind a proxy or a forwarded port, the announced
    addresses may be unreachable, or may belong to other machines.

    It also notes which cluster each URL names. A URL that doesn't name the list's cluster and enclave is a stray: its
    machine may have been retired, and restarted as a new cluster. `Nodes` decides whether to follow it.

    Threads share this without a lock, because a fork or a signal handler could leave a lock taken forever. `prune`
    limits the tables to the given URLs and the list.
    """

    def __init__(self, given: Tuple[str, ...], discover: Optional[bool], has_token: bool, on_list: Callable[[], None]):
        self.given = given
        self.is_on = discover is not False
        # The members that the client may use beside its given URLs.
        self.learned: Tuple[str, ...] = ()
        # One https URL is enough, so that a client never leaves TLS.
        self._scheme = "https" if any(url.startswith("https:") for url in given) else "http"
        # Only TLS proves who answers at a learned address, which then gets the token.
        self._needs_tls = has_token and not discover
        self._is_withheld = False
        # A cycle would keep the sockets of a dropped client open until the next garbage collection.
        self._on_list = weakref.WeakMethod(on_list)
        self._list: Optional[MemberList] = None
        self._tags: Dict[str, str] = {}
        # The announced address of each URL that leads straight to its node, and the URLs that don't.
        self._direct: Dict[str, str] = {}
        self._indirect: Set[str] = set()
        self._looked_up_at: Dict[str, float] = {}
        # The cluster id and the enclave that each URL named last. The id is empty while a node is starting.
        self._named: Dict[str, Tuple[str, str]] = {}
        # The URLs that have named a cluster since the last failure.
        self._checked: Set[str] = set()
        self._is_in_doubt = False
        # The URLs that have named another cluster while ours was running.
        self._rejected: Set[str] = set()
        # Has the key 0 from the warning until a given URL is listed again. `setdefault` lets only one thread warn.
        self._warned: Dict[int, object] = {}

    def tag_for(self, url: str) -> str:
        """Returns the header with which a call asks for a newer list."""
        return self._tags.get(url, "0") if self.is_on else ""

    def may_learn_from(self, url: str) -> bool:
        return self.is_on and url in self._named and url not in self._indirect and not self._is_withheld

    def heard_name(self, url: str, answer: Answer) -> None:
        """`answer` is a health check or has the cluster time. Only those answers say who the node is."""
        cluster = answer.headers.get("x-repram-cluster-id", "")
        # Upstream nodes never have an id.
        if cluster or url in self._named:
            self._named[url] = cluster, urllib.parse.unquote(answer.headers.get("x-repram-enclave", ""))
        self._checked.add(url)

    def forget_name(self, url: str) -> None:
        """Call this if a server that isn't a node has answered at a learned address."""
        self._named.pop(url, None)

    def heard_list(self, url: str, line: str) -> None:
        found = list_in(line, self._scheme)
        if found is None:
            return
        self._named[url] = found.place
        self._checked.add(url)
        if not may_be_direct(url) or port_of(url) != port_of(found.own):
            self._ignore(url, found)
        elif host_and_port(url) == host_and_port(found.own) or found.own == self._direct.get(url):
            self._take(url, found)
        elif now() >= self._looked_up_at.get(url, -inf) + _LOOKUP_REST:
            self._looked_up_at[url] = now()
            in_background(partial(self._look_up, url, found))

    def _look_up(self, url: str, found: MemberList) -> None:
        """After a failure, the tag stays as it is. So the node sends its list again."""
        with suppress(OSError):
            is_direct = not addresses_of(url).isdisjoint(addresses_of(found.own))
            (self._take if is_direct else self._ignore)(url, found)
            self._looked_up_at.pop(url, None)

    def _ignore(self, url: str, found: MemberList) -> None:
        self._direct.pop(url, None)
        self._indirect.add(url)
        self._tags[url] = found.tag

    def _take(self, url: str, found: MemberList) -> None:
        self._direct[url] = found.own
        self._indirect.discard(url)
        if self._list is not None and self._list.place != found.place:
            return
        self._rejected.discard(url)
        # The other nodes must send their lists again, because this one may be out of date by then.
        self._tags = {other: tag for other, tag in self._tags.copy().items() if other in self._indirect}
        self._tags[url] = found.tag
        if not found.urls:
            return
        own = {*self.given, *map(self._direct.get, self.given)}
        others = tuple(member for member in found.urls if member not in own)
        if self._needs_tls and not url.startswith("https:"):
            self._is_withheld = bool(others)
            return
        self._list = found
        self.learned = others
        if on_list := self._on_list():
            on_list()
        if url in self.given and found.own in found.urls:
            self._warned.clear()
        elif found.is_complete and own.isdisjoint(found.urls) and not self._warned:
            in_background(partial(self._warn_if_left_behind, found))

    def _warn_if_left_behind(self, found: MemberList) -> None:
        if not any(self._may_lead_to(url, found.urls) for url in self.given):
            token = object()
            if self._warned.setdefault(0, token) is token:
                logging.getLogger("repram").warning(
                    "repram: none of this client's URLs is a member of the cluster any more; unless one comes back, "
                    "the next start needs these members: %s",
                    ",".join(found.urls),
                )

    def _may_lead_to(self, url: str, members: Tuple[str, ...]) -> bool:
        """Blocks. A proxy may lead to any member."""
        with suppress(NotReachable):
            if url in self._indirect or not may_be_direct(url):
                return True
        for member in members:
            with suppress(OSError):
                if port_of(member) == port_of(url) and not addresses_of(url).isdisjoint(addresses_of(member)):
                    return True
        return False

    def doubt(self) -> None:
        """After a failure, any machine may have changed. So each URL must name its cluster before its next call."""
        self._checked = set()
        self._is_in_doubt = True

    def needs_check(self, url: str, current: str) -> bool:
        """`current` is the node that calls use now."""
        if url not in self.given and url != current:
            return True
        if current not in self.given:
            return url not in self._checked or not self.is_ours(url)
        is_unclear = (self._is_in_doubt and url not in self._checked) or self.is_stray(url)
        return is_unclear and bool(self.witnesses(url))

    def is_ours(self, url: str) -> bool:
        found = self._list
        return found is not None and self._named.get(url) == found.place

    def is_stray(self, url: str) -> bool:
        return self._list is not None and url in self._named and not self.is_ours(url)

    def witnesses(self, url: str) -> List[str]:
        """Returns the other members, which can show that our cluster is still running."""
        found = self._list
        return [member for member in found.urls if member not in (url, self._direct.get(url))] if found else []

    def has_replaced_ours(self, url: str, has_moved: bool) -> bool:
        """
        Call this if no witness names our cluster. They may only be unreachable, so one of them must share the stray's
        new id. That isn't needed for a given URL that was a member to the end, unless the client `has_moved` away.
        """
        found = self._list
        named = self._named.get(url, ("", ""))
        if named[0] and any(self._named.get(other) == named for other in self.witnesses(url)):
            return True
        is_listed = found is not None and self._direct.get(url, url) in found.urls
        return is_listed and not has_moved and url not in self._rejected

    def follow(self, url: str) -> None:
        """Accepts the stray's cluster, because no member names the old one: it has merged or restarted."""
        cluster, enclave = self._named.get(url, ("", ""))
        if not cluster:
            self._named.pop(url, None)
        elif self._list is not None:
            self._list = self._list._replace(cluster=cluster, enclave=enclave)
            self._tags.pop(url, None)
            # The other members may not have been asked since the change.
            self.doubt()
            self._checked.add(url)

    def reject(self, url: str) -> None:
        """Remembers the stray, so that it can't win the client back during a later outage."""
        # A node without an id may only be starting.
        if self._named.get(url, ("", ""))[0] and url in self.given and url not in self._rejected:
            self._rejected.add(url)
            logging.getLogger("repram").warning(
                "repram: %s now belongs to a different cluster, so this client doesn't use it", url
            )

    def rejection(self, url: str) -> NotReachable:
        return NotReachable(f"{url} is no longer in this client's cluster, so the client doesn't use it")

    def explain(self, error: ClientError) -> None:
        """Names the option, if the members might have served the call."""
        is_outage = error.code in ("not_reachable", "unavailable", "unconfirmed", "outcome_unknown")
        if self._is_withheld and is_outage and _HINT not in str(error):
            error.args = (f"{error} ({_HINT})",)

    def prune(self, kept: Set[str]) -> None:
        for table in (self._tags, self._direct, self._looked_up_at, self._named):
            for url in set(table.copy()) - kept:
                table.pop(url, None)
        self._indirect &= kept
        self._checked &= kept
