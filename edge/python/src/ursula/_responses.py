"""What reads return."""

import base64
import json
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, Self

import httpx

from ._json import JSON, array, elements

LINES = "application/x-ndjson"


def is_cut(response: httpx.Response) -> bool:
    """Report whether a read of a JSON stream ends within a message."""
    headers, data = response.headers, response.content
    if not data:
        return False
    content_type = headers.get("Content-Type", "").partition(";")[0]
    if content_type == JSON:
        try:
            json.loads(data, parse_int=str)  # int has a limit of digits
        except ValueError:
            return True
    # A stream of bytes may have the type of lines too, and may end anywhere.
    is_json = "json-record-coordinates" in headers.get("Stream-Extensions", "")
    return is_json and content_type == LINES and not data.endswith(b"\n")


@dataclass(frozen=True)
class Batch:
    """A piece of a stream. A read from its offset continues after it."""

    data: bytes
    """The raw bytes. In a JSON stream, each message is a line, as in the digest."""
    content_type: str
    offset: str
    up_to_date: bool
    closed: bool
    first_record: int | None = field(default=None, compare=False)
    """The number of the first message. Only `last` and a read by `record` set it."""

    @cached_property
    def messages(self) -> list[Any]:
        """The messages of a JSON stream."""
        if not self.data:
            return []
        if self.content_type == JSON:  # a relay has dropped the header Accept
            return list(json.loads(self.data))
        if self.content_type != LINES:
            raise TypeError(f"a stream of {self.content_type} has data, not messages")
        # Unlike text, bytes are not split at U+2028.
        return [json.loads(line) for line in self.data.splitlines()]

    @classmethod
    def of(cls, response: httpx.Response) -> Self:
        headers = response.headers
        start = headers.get("Stream-Record-Start", "")
        return cls(
            data=response.content,
            content_type=headers.get("Content-Type", "").partition(";")[0],
            offset=headers["Stream-Next-Offset"],
            up_to_date="Stream-Up-To-Date" in headers,
            closed="Stream-Closed" in headers,
            first_record=int(start) if start.isdecimal() else None,
        )


def lines(batch: Batch) -> list[bytes]:
    """Return the messages of a JSON stream's batch, without parsing them."""
    if batch.data and batch.content_type.lower() == JSON:
        return elements(batch.data)
    return batch.data.splitlines()


def join(pages: list[Batch]) -> Batch:
    """Return consecutive pages of one content type as one batch."""
    if len(pages) == 1:
        return pages[0]
    last = replace(pages[-1], first_record=pages[0].first_record)
    if pages[0].content_type.lower() == JSON:  # each page is an array
        parts = (page.data.strip()[1:-1].strip() for page in pages)
        return replace(last, data=array(part for part in parts if part))
    return replace(last, data=b"".join(page.data for page in pages))


@dataclass(frozen=True)
class Head:
    """The state of a stream."""

    content_type: str
    offset: str
    """The offset of the stream's tail."""
    closed: bool
    identity: str | None
    retained_offset: str | None
    first_record: int | None
    """The number of the first message that is not trimmed, in a JSON stream."""
    next_record: int | None
    digest: bytes | None
    """The SHA-256 of the data from digest_start to the tail."""
    digest_start: str | None
    forked_from: str | None
    """The path of a fork's source, for stream_at, if the caller may read that."""
    fork_offset: str | None
    """The fork point, as an offset of the source."""
    ttl_seconds: int | None = field(default=None, compare=False)
    """The stream expires after this many seconds without use."""

    @classmethod
    def of(cls, response: httpx.Response) -> Self:
        get = response.headers.get
        first, following = get("Stream-Record-First"), get("Stream-Record-Next")
        algorithm, _, digest = get("Stream-Digest", "").partition("=")
        ttl = get("Stream-TTL", "")
        return cls(
            content_type=get("Content-Type", ""),
            offset=response.headers["Stream-Next-Offset"],
            closed="Stream-Closed" in response.headers,
            identity=get("Stream-Identity"),
            retained_offset=get("Stream-Retained-Offset"),
            first_record=int(first) if first else None,
            next_record=int(following) if following else None,
            digest=base64.b64decode(digest.strip(":"))
            if algorithm == "sha-256"
            else None,
            digest_start=get("Stream-Digest-Start"),
            forked_from=get("Stream-Fork-Source"),
            fork_offset=get("Stream-Fork-Point"),
            ttl_seconds=int(ttl) if ttl.isdecimal() else None,
        )
