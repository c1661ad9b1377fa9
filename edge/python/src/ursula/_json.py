"""The JSON that requests carry."""

import json
import re
from collections.abc import Callable, Iterable
from typing import Any

JSON = "application/json"

Default = Callable[[Any], object]
"""Converts a value that JSON lacks, as the default of json.dumps does."""

_SEPARATOR = re.compile(r"\s*[\[,]?\s*")


def encode(value: object, default: Default | None = None) -> bytes:
    """UTF-8 cannot carry half an emoji, so that becomes an escape such as \\ud83d."""
    text = json.dumps(
        value,
        ensure_ascii=False,
        allow_nan=False,
        separators=(",", ":"),
        default=default,
    )
    return text.encode(errors="backslashreplace")


def array(messages: Iterable[bytes]) -> bytes:
    return b"[" + b",".join(messages) + b"]"


def elements(data: bytes) -> list[bytes]:
    """Split an array. Encoding its values again could change their numbers."""
    text, decoder = data.decode(), json.JSONDecoder(parse_int=str)
    found, end = [], 0
    while (gap := _SEPARATOR.match(text, end)) and text[gap.end()] != "]":
        _, end = decoder.raw_decode(text, gap.end())
        found.append(text[gap.end() : end].encode())
    return found
