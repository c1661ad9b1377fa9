"""Converts arguments before the first request, so that all attempts send the same."""

import json
from collections.abc import AsyncIterable, Iterable, Mapping
from contextlib import suppress
from typing import Any

from ._connection import log
from ._json import Default

Data = bytes | bytearray | memoryview | str | Iterable[bytes] | AsyncIterable[bytes]


async def to_bytes(data: Any) -> bytes:
    """Take text, a buffer, a file, or the pieces of an iterable."""
    if isinstance(data, Iterable) and hasattr(data, "read"):
        pieces = []
        while piece := data.read(1 << 20):
            pieces.append(await to_bytes(piece))
        return b"".join(pieces)
    if isinstance(data, bytes):
        return data
    if isinstance(data, str):
        return data.encode()
    with suppress(TypeError):
        return memoryview(data).tobytes()
    if isinstance(data, Iterable):
        return b"".join(memoryview(piece).tobytes() for piece in data)
    if isinstance(data, AsyncIterable):
        return b"".join([memoryview(piece).tobytes() async for piece in data])
    raise TypeError(f"data is bytes, text or a file, not {type(data).__name__}")


def whole[T](number: T) -> T | int:
    """Make 3600.0 an int. The server refuses other numbers, and says why."""
    return int(number) if isinstance(number, float) and number.is_integer() else number


def checked_attrs(attrs: Mapping[str, object]) -> dict[str, object]:
    """Refuse unknown fields, which a server of 0.10 would drop."""
    if unknown := sorted(attrs.keys() - {"title", "metadata"}):
        raise ValueError(f"attributes are a title and metadata; put {unknown} in that")
    return dict(attrs)


def creation_options(create: bool | Mapping[str, Any] | None) -> dict[str, Any] | None:
    """Return the options of an append's create, or None if it creates nothing."""
    if create is None or isinstance(create, bool):
        return {} if create else None
    if not isinstance(create, Mapping):
        raise TypeError("create is a bool, or a dict with attrs and ttl_seconds")
    if unknown := sorted(create.keys() - {"attrs", "ttl_seconds"}):
        raise ValueError(f"create takes attrs and ttl_seconds, not {unknown}")
    return dict(create)


def check_target(target: object, kind: type) -> None:
    if not isinstance(target, kind):
        raise TypeError(
            f"the target of a fork has the type {kind.__name__}, not"
            f' {type(target).__name__}: use fork(bucket.stream("NAME"))'
        )


def creation_headers(
    name: str,
    default: Default | None,
    attrs: Mapping[str, object] | None = None,
    ttl_seconds: float | None = None,
) -> dict[str, object]:
    ttl = whole(ttl_seconds)
    if str(ttl) == "0":
        log.warning(
            "ttl_seconds=0 expires the stream %s at once; for no TTL, pass None", name
        )
    text = None
    if attrs:  # a header is ASCII
        text = json.dumps(checked_attrs(attrs), allow_nan=False, default=default)
    return {"Stream-Attrs": text, "Stream-TTL": ttl}
