"""Chooses the proxy for a node."""

from __future__ import annotations

import ipaddress
import re
import sys
import urllib.parse
import urllib.request
from contextlib import suppress
from fnmatch import fnmatchcase
from typing import Dict, Optional

from ._errors import NotReachable


def _is_exempt(url: urllib.parse.SplitResult, entry: str) -> bool:
    """Whether an entry of `no_proxy` matches: an address, range, domain or wildcard pattern, with an optional port."""
    found = re.fullmatch(r"(\[.*\]|[^:]*):([0-9]+)", entry)
    if found and int(found[2]) != url.port:
        return False
    pattern = re.sub(r"[][]", "", found[1] if found else entry).strip(".")
    host = (url.hostname or "").rstrip(".")
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(pattern, strict=False)
    except ValueError:
        return fnmatchcase(host, pattern) or fnmatchcase(host, f"*.{pattern}")


def _proxies() -> Dict[str, str]:
    """
    Ignores the system settings of macOS. Reading them can crash a forked child (python/cpython#75999), and a child
    that imports this module after the fork can't tell that it is one.
    """
    return urllib.request.getproxies_environment() if sys.platform == "darwin" else urllib.request.getproxies()


def proxy_for(url: urllib.parse.SplitResult) -> Optional[urllib.parse.SplitResult]:
    """Returns the proxy configured in the environment. Loopback hosts never use a proxy."""
    host = (url.hostname or "").rstrip(".")
    try:
        is_local = ipaddress.ip_address(host).is_loopback
    except ValueError:
        is_local = host == "localhost" or host.endswith(".localhost")
    proxies = {} if is_local else _proxies()
    proxy = proxies.get(url.scheme)
    entries = proxies.get("no", "").lower().replace(",", " ").split()
    # `proxy_bypass` knows no ranges or wildcards, but it also reads the registry of Windows. It reads no system
    # settings if the environment has a proxy.
    if not proxy or any(_is_exempt(url, entry) for entry in entries) or urllib.request.proxy_bypass(url.netloc):
        return None
    with suppress(ValueError):
        found = urllib.parse.urlsplit(proxy if "://" in proxy else f"http://{proxy}")
        if found.scheme in ("http", "https") and found.hostname and found.port != 0:
            return found
    # The message leaves out the value, which may contain a password.
    raise NotReachable(f"cannot reach {url.geturl()}: {url.scheme}_proxy must be a URL such as 'http://proxy:3128'")
