"""Signs URLs."""

import base64
import hmac
import math
import time
from collections.abc import Sequence
from typing import Literal, get_args
from urllib.parse import urlencode

from ._json import encode
from ._urls import BUILT_IN, listing_path, root_path, server_url, stream_path

Operation = Literal["read", "append", "create", "delete"]


def sign_url(
    server: str,
    secret: str,
    *,
    name: str | None = None,
    prefix: str | None = None,
    bucket: str = BUILT_IN,
    may: Sequence[Operation] = ("read",),
    seconds: float = 600,
    subject: str | None = None,
) -> str:
    """Return a signed URL, by default for ten minutes of reading.

    Pass either the `name` of one stream, or a `prefix` for a URL that watches all
    streams below it. A prefix matches whole segments, so `inbox/1` covers that stream
    and `inbox/1/a`, but not `inbox/10`. `may` lists the permitted operations, and
    `subject` names the holder in the server's log and limits. `secret` is a line of the
    server's `--url-key` file and grants everything, so keep it on a backend.
    """
    key, root = secret.strip().encode(), root_path(bucket)
    if len(key) < 32:
        raise ValueError("a secret has at least 32 bytes")
    if (name is None) == (prefix is None) or prefix == "":
        raise ValueError("give either a name, or a prefix that is not empty")
    if not 0 < seconds < math.inf:
        raise ValueError("seconds is a positive number")
    if not may or not set(may) <= set(get_args(Operation)):
        raise ValueError("may is a list of read, append, create and delete")
    place = {"stream": name} if bucket == BUILT_IN else {"bucket": bucket, "path": name}
    expiry = int(time.time() + seconds)
    claims = {
        **place,
        "prefix": prefix,
        "may": list(may),
        "sub": subject,
        "exp": expiry,
    }
    parts = {"alg": "HS256", "typ": "JWT"}, {k: v for k, v in claims.items() if v}
    signed = b".".join(_base64(encode(part)) for part in parts)
    token = (signed + b"." + _base64(hmac.digest(key, signed, "sha256"))).decode()
    if name is not None:
        return f"{server_url(server)}{stream_path(root, name)}?token={token}"
    below = f"{prefix}".removesuffix("/") + "/"
    query = urlencode({"live": "sse", "prefix": below, "token": token})
    return f"{server_url(server)}{listing_path(bucket)}?{query}"


def _base64(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data, padded=False)
