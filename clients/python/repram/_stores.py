"""What the stores for Django and `limits` share: one client per process, short timeouts, and the names of keys."""

from __future__ import annotations

import hashlib
from functools import partial
from itertools import islice
from typing import Any, Callable, Dict, Hashable, Iterable, List, Mapping, Optional, Tuple, TypeVar, Union

from ._arguments import MAX_KEY_BYTES, MAX_TTL, base_url
from ._client import Repram, connect, for_caches
from ._errors import BadUsage, Full, Refused, TooLarge
from ._many import KeysNotChanged
from ._patience import TIMEOUT, Patience
from ._results import Entry

_T = TypeVar("_T")

_HASH_PREFIX = "sha256:"
_READS_AT_ONCE = 250

# The other options of `connect` would break the stores' promises.
_OPTIONS = ("token", "ca_file", "secret", "discover")


def _change_many(
    call: Callable[..., object], keys: Iterable[str], tolerated: Tuple[type, ...] = (), **options: object
) -> List[str]:
    """Returns the keys with a tolerated error. Raises any other error as the call for a single key would."""
    try:
        call(keys, **options)
        return []
    except KeysNotChanged as failure:
        errors = failure.errors
    for error in errors.values():
        if not isinstance(error, tolerated):
            raise error
    return list(errors)


class Cluster:
    """A client whose calls end before a visitor gives up."""

    def __init__(self, client: Repram):
        self.client = client
        self._caching = for_caches(client)
        self._patience = Patience()

    def run(self, call: Callable[..., _T], *arguments: object, **options: object) -> _T:
        """Runs one of the client's calls."""
        return self._patience.run(lambda: call(*arguments, **options), TIMEOUT)

    def read(self, key: str, timeout: float = TIMEOUT) -> Optional[Entry]:
        return self._patience.run(lambda: self.client.get_entry(key, quorum=True, timeout=timeout), timeout)

    def read_many(self, keys: Iterable[str], timeout: float = TIMEOUT) -> Dict[str, Entry]:
        """Each batch gets its own timeout."""
        found: Dict[str, Entry] = {}
        rest = iter(keys)
        while batch := list(islice(rest, _READS_AT_ONCE)):
            found |= self._patience.run(partial(self.client.get_many, batch, quorum=True, timeout=timeout), timeout)
        return found

    def write(self, call: Callable[..., _T], *arguments: object, ttl: Optional[float], **options: object) -> _T:
        """
        If the nodes refuse the TTL, this takes their limit instead, and the client warns. Failing every login is worse.
        A TTL of `None` always takes the limit.
        """
        if ttl is not None:
            try:
                return self.run(call, *arguments, ttl=ttl, **options)
            except Refused as error:
                if error.code != "ttl_too_long":
                    raise
        return self.run(call, *arguments, ttl=ttl or MAX_TTL, exact_ttl=False, **options)

    def cache_many(self, values: Mapping[str, bytes], ttl: Optional[float]) -> List[str]:
        """Returns the keys whose values didn't fit."""
        return self.write(_change_many, self.client.put_many, values, ttl=ttl, cache=True, tolerated=(Full, TooLarge))

    def cache_new(self, key: str, body: bytes, ttl: Optional[float]) -> bool:
        """A `create` that leaves room for other data, as `cache_many` does."""
        return self.write(self._caching.create, key, body, ttl=ttl, hold=False) is not None

    def cache_instead_of(self, old: Entry, body: bytes, ttl: Optional[float]) -> bool:
        """Like `cache_new`, for `replace`."""
        return self.write(self._caching.replace, old.key, body, etag=old, ttl=ttl, hold=False) is not None

    def delete(self, key: str) -> bool:
        return self.run(self.client.delete, key, hold=False)

    def delete_many(self, keys: Iterable[str]) -> None:
        self.run(_change_many, self.client.delete_many, keys, hold=False)

    def delete_all(self, prefix: str) -> int:
        """Returns the number of keys."""
        keys = self.run(lambda: list(self.client.keys(prefix)))
        self.delete_many(keys)
        return len(keys)


_clusters: Dict[Hashable, Cluster] = {}


def shared_cluster(nodes: Union[str, Iterable[str]], options: Mapping[str, Any]) -> Cluster:
    """
    Returns the same object for the same settings, because Django creates a cache object for every thread and every
    async request. A forked child can go on using its parent's client.
    """
    for name in options:
        if name not in _OPTIONS:
            raise BadUsage(f"a store has no option {name!r}; it takes prefix, {', '.join(_OPTIONS)}")
    given = nodes.split(",") if isinstance(nodes, str) else nodes
    urls = tuple(base_url(node) for node in given if node)
    settings = (urls, repr(sorted(options.items())))
    if settings not in _clusters:
        # `setdefault` is atomic. A client that loses the race has sent nothing yet.
        _clusters.setdefault(settings, Cluster(connect(urls, timeout=TIMEOUT, **options)))
    return _clusters[settings]


def checked_prefix(name: str, prefix: object) -> str:
    """With an empty prefix, clearing a store would delete every key in the cluster."""
    if not isinstance(prefix, str) or not prefix:
        raise BadUsage(f"{name} must be a non-empty string; got {prefix!r:.100}")
    return prefix


def hashed_key(prefix: str, name: str) -> str:
    return prefix + _HASH_PREFIX + hashlib.sha256((prefix + name).encode(errors="surrogatepass")).hexdigest()


def key_for(prefix: str, name: str) -> str:
    """Hashes a name that is too long or isn't valid Unicode. So that none collide, it also hashes lookalike hashes."""
    try:
        fits = len((prefix + name).encode()) <= MAX_KEY_BYTES
    except UnicodeEncodeError:
        fits = False
    return prefix + name if fits and not name.startswith(_HASH_PREFIX) else hashed_key(prefix, name)
