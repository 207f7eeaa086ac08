"""Turns failed connections and unexpected responses into errors that say what to do."""

from __future__ import annotations

import re
import ssl
import urllib.parse
from math import inf
from typing import Optional

from ._errors import Busy, ClientError, Full, NotReachable, Refused, TimeUp, TooLarge, with_code
from ._proxies import proxy_for
from ._request import Answer
from ._upstream import STORED

LOGIN_HELP = " (put a valid user:password@ in the proxy's URL)"

# The versions of our releases before 0.10.0. Upstream nodes send 1.0.0 or more.
_TOO_OLD = re.compile(r"0\.\d\.")


def _route_to(url: str) -> str:
    """Names a node in an error message, along with the proxy if there is one. Leaves out the proxy's password."""
    try:
        proxy = proxy_for(urllib.parse.urlsplit(url))
    except ValueError:
        return url
    if proxy is None:
        return url
    return f"{url} through the proxy {proxy.netloc.rpartition('@')[2]} (to bypass it, add the node to no_proxy)"


def reason_of(error: BaseException) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"{error.verify_message} (set REPRAM_CA_FILE to the CA that signed the certificate)"
    return getattr(error, "strerror", None) or str(error) or type(error).__name__


def unreachable(url: str, error: BaseException, is_sent: bool) -> NotReachable:
    route = _route_to(url)
    reason = reason_of(error)
    if isinstance(error, ConnectionRefusedError):
        reason = f"connection refused; is {'a node' if route == url else 'the proxy'} running there?"
    fault = NotReachable(f"cannot reach {route}: {reason}")
    fault._may_have_happened = is_sent
    fault._is_silence = isinstance(error, TimeUp)
    return fault


def too_old(url: str, answer: Answer) -> Optional[Refused]:
    """Returns an error if the response names a release that this client can't use."""
    version = answer.headers.get("x-repram-node", "")
    if not _TOO_OLD.match(version):
        return None
    advice = "upgrade the nodes first, to 0.10.0 and then to this release"
    message = f"{url} runs repram-node {version}, which is too old for this client; {advice}"
    return with_code(Refused(message, 501), "node_too_old")


def unknown_call(url: str, feature: str) -> Refused:
    """Returns the error for a call that upstream nodes don't have."""
    message = f"{url} does not support {feature} (upstream nodes serve only plain values)"
    return with_code(Refused(message, 404), "unknown_call")


def refusal(url: str, answer: Answer) -> ClientError:
    """Converts an unexpected response to an error."""
    status = answer.status
    code = answer.code
    is_from_node = answer.is_from_node
    route = url if is_from_node else _route_to(url)
    if status in STORED and not is_from_node:
        # It may be a node that has stored the value.
        message = f"{route} returned {status}, but we cannot tell from /v1/health whether it is a REPRAM node"
        return with_code(Refused(message, status, is_from_node=False), "proxy_failed")
    if route != url:
        who = f"the request to {route}"
    else:
        who = url if is_from_node else f"{url} is not a REPRAM node: it"
    words = answer.words
    if words.startswith("<") or (status < 400 and not is_from_node):
        words = ""
    message = f"{who} returned {status}" + (f": {words}" if words else "")
    if status < 400 and not is_from_node:
        return NotReachable(message)
    if code in ("token_required", "forbidden") or (code == "out_of_scope" and not words):
        scope = " that may use this key" if status == 403 and not words else ""
        message += f" (set REPRAM_CLIENT_TOKEN to a valid token{scope})"
    elif code == "not_allowed" and not words:
        message += " (see --allow-from and --allow-origin on the node)"
    elif status == 400 and is_from_node and not words and "x-repram-error" not in answer.headers:
        # The answer to HEAD has no text.
        message += " (upstream nodes refuse keys with a slash)"
    elif status == 407 and route != url:
        message += LOGIN_HELP
    elif status < 500 and not is_from_node:
        message += " (the response may come from a proxy)"
    kinds = {413: TooLarge, 429: Busy, 503: Busy, 507: Full}
    # Rate limits pass quickly, so default to 1 s. Upstream nodes don't send `Retry-After`.
    retry_after = float(answer.whole("retry-after", 1 if status == 429 else -1))
    error = kinds.get(status, Refused)(message, status, words, is_from_node, inf if retry_after < 0 else retry_after)
    return with_code(error, code or error.code)
