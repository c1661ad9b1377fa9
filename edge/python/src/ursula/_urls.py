"""The paths of buckets and streams on a server."""

import ipaddress
import re
from urllib.parse import quote, unquote, urlsplit

BUILT_IN = "v1"

_ROOTS = r"/v1/(?:streams?|buckets/[a-z0-9_-]+/stream)"
_ROOT = re.compile(f"{_ROOTS}/")


def server_url(server: str) -> str:
    url = urlsplit(server)
    if url.scheme not in ("http", "https") or not url.hostname:
        raise ValueError("the URL of a server begins with http:// or https://")
    if "?" in server or "#" in server or "@" in url.netloc:
        raise ValueError("the URL of a server has no query, fragment or user")
    return server.rstrip("/")


def is_loopback(server: str) -> bool:
    host = urlsplit(server).hostname or ""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def trailing_root(server: str) -> str | None:
    """Return the protocol root at the end of a server's URL, where it is a mistake."""
    root = re.search(f"{_ROOTS}$", urlsplit(server).path)
    return root[0] if root else None


def root_path(bucket: str) -> str:
    if not re.fullmatch(r"[a-z0-9_-]+", bucket):
        raise ValueError(f"no bucket can have the name {bucket!r}")
    return "/v1/stream" if bucket == BUILT_IN else f"/v1/buckets/{bucket}/stream"


def listing_path(bucket: str) -> str:
    return "/v1/stream/__ds/streams" if bucket == BUILT_IN else f"/{bucket}/streams"


def stream_path(root: str, name: str) -> str:
    """Refuse names that would lead to another stream, or to a route."""
    segments = name.split("/")
    if segments[0] == "__ds" or {"", ".", ".."} & set(segments):
        raise ValueError(f"no stream can have the name {name!r}")
    return f"{root}/{quote(name)}"


def locate(path: str) -> tuple[str, str]:
    """Return the root and the name of the stream at a path, which may be short."""
    if root := _ROOT.match(path):
        return root[0][:-1], unquote(path[root.end() :])
    bucket, _, name = path.removeprefix("/").partition("/")
    return root_path(bucket), unquote(name)
