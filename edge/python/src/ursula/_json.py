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
    """Return compact JSON in UTF-8.

    UTF-8 cannot encode a lone surrogate, so it becomes an escape such as \\ud83d.
    """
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
    """Return the JSON text of each element of an array.

    The texts are slices of data, because decoding and encoding could change a number.
    """
    text = data.decode()
    decoder = json.JSONDecoder(parse_int=str)  # int() refuses very long numbers
    found = []
    start = _skip_separator(text, 0)
    while text[start] != "]":
        _, end = decoder.raw_decode(text, start)
        found.append(text[start:end].encode())
        start = _skip_separator(text, end)
    return found


def _skip_separator(text: str, at: int) -> int:
    """Return the index after the white space and the "[" or "," that begin at at."""
    separator = _SEPARATOR.match(text, at)
    return separator.end() if separator else at
