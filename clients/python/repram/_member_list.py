"""Parses a node's list of members, and compares URLs with its addresses."""

from __future__ import annotations

import re
import socket
import urllib.parse
from typing import NamedTuple, Optional, Set, Tuple

from ._arguments import base_url
from ._errors import BadUsage
from ._proxies import proxy_for

# Nodes send about 2 KiB at most.
_MAX_LINE = 4096

_LINE = re.compile(r"([\w-]+) ([!-~]+) ([!-~]+)((?: [\w.:\[\]-]+:\d+)+)( \+)?", re.ASCII)


class MemberList(NamedTuple):
    tag: str
    cluster: str
    enclave: str
    own: str
    """The URL that the answering node announces."""
    urls: Tuple[str, ...]
    is_complete: bool

    @property
    def place(self) -> Tuple[str, str]:
        return self.cluster, self.enclave


def list_in(line: str, scheme: str) -> Optional[MemberList]:
    """Returns `None` if the line is malformed."""
    found = _LINE.fullmatch(line) if len(line) <= _MAX_LINE else None
    if found is None:
        return None
    try:
        own, *urls = (base_url(f"{scheme}://{address}") for address in found[4].split())
    except BadUsage:
        return None
    return MemberList(found[1], found[2], urllib.parse.unquote(found[3]), own, tuple(urls), found[5] is None)


def may_be_direct(url: str) -> bool:
    """Whether requests go straight to the URL's host and port, and have a node's own paths."""
    place = urllib.parse.urlsplit(url)
    return place.path == "" and proxy_for(place) is None


def host_and_port(url: str) -> str:
    return url.partition("://")[2]


def port_of(url: str) -> str:
    return url.rpartition(":")[2]


def addresses_of(url: str) -> Set[object]:
    """Returns the IP addresses of the URL's host. Blocks, and raises `OSError` if the lookup fails."""
    try:
        # No keyword arguments: eventlet's `getaddrinfo` may call the type `socktype`.
        found = socket.getaddrinfo(urllib.parse.urlsplit(url).hostname, None, socket.AF_UNSPEC, socket.SOCK_STREAM)
    except ValueError as error:
        raise OSError(f"invalid host name ({error})") from error
    return {address[0] for *_, address in found}
