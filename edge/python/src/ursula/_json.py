"""The JSON that requests carry."""

import json
from collections.abc import Iterable

JSON = "application/json"


def encode(value: object) -> bytes:
    """UTF-8 cannot carry half an emoji, so that becomes an escape such as \\ud83d."""
    text = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
    return text.encode(errors="backslashreplace")


def array(messages: Iterable[bytes]) -> bytes:
    return b"[" + b",".join(messages) + b"]"
