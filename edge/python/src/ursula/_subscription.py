"""Creates a worker's subscription, and keeps its wake stream short."""

from collections.abc import Awaitable
from typing import Protocol
from urllib.parse import quote

import httpx

from ._connection import Proof, has_offset, log
from ._errors import FAILURES, UrsulaError
from ._json import JSON
from ._reader import read_proof
from ._responses import Batch
from ._urls import stream_path

_TRIM_EVERY = 16  # claims
_TRIM_BYTES = 256 * 1024  # the most that one trim checks and deletes
_WAKE_FIELDS = {"type", "subscription_id", "stream", "generation", "ts"}


class Send(Protocol):
    """Sends one attempt at a request with a JSON body, or with none."""

    def __call__(
        self,
        method: str,
        path: str,
        body: object = None,
        proof: Proof | None = None,
        *,
        query: dict[str, str] | None = None,
    ) -> Awaitable[httpx.Response]: ...


def is_wake_event(message: object) -> bool:
    return (
        isinstance(message, dict)
        and message.keys() == _WAKE_FIELDS
        and message["type"] == "wake"
    )


def _has_no_content(response: httpx.Response) -> bool:
    return response.status_code == 204


class Subscription:
    def __init__(
        self, send: Send, root: str, name: str, pattern: str, wake_stream: str | None
    ) -> None:
        self.url = stream_path(f"{root}/__ds/subscriptions", name)
        self._send, self._root, self._pattern = send, root, pattern
        self._name = name
        self._wakes = f"wakes-{name}" if wake_stream is None else wake_stream
        self._wakes_url = stream_path(root, self._wakes)
        # A stream that the application has named may have other readers.
        self._trims, self._claims = wake_stream is None, 0

    async def create(self) -> None:
        """An existing one may have another lease, because each claim names its own."""
        await self._create_wakes()
        config = {
            "type": "pull-wake",
            "wake_stream": self._wakes,
            "start": "beginning",
            "pattern": self._pattern,
        }
        try:
            await self._send("PUT", self.url, config)
        except UrsulaError as error:
            if error.code != "subscription-already-exists":
                raise
            lease = (await self._send("GET", self.url)).json().get("lease_ttl_ms")
            await self._send("PUT", self.url, config | {"lease_ttl_ms": lease})

    async def _create_wakes(self) -> None:
        """An existing stream needs no permission to create."""
        try:
            await self._send("PUT", self._wakes_url, [], has_offset)
        except UrsulaError as error:
            if error.status != 403:
                raise
            try:
                await self._send("HEAD", self._wakes_url, None, has_offset)
            except UrsulaError:
                raise error from None

    async def claimed(self) -> None:
        """Trim the wake stream at times, while no wake is unclaimed.

        It counts toward the bucket's quota. A failure waits for the next time.
        """
        self._claims += 1
        if not self._trims or self._claims % _TRIM_EVERY != 1:
            return
        try:
            await self._trim()
        except FAILURES as error:
            if isinstance(error, UrsulaError) and error.status == 403:
                self._stop_trimming(error)

    def _stop_trimming(self, reason: object) -> None:
        self._trims = False
        log.warning("%s grows, and cannot be trimmed: %s", self._wakes, reason)

    def _has_only_own_wakes(self, page: Batch) -> bool:
        return page.content_type == JSON and all(
            is_wake_event(message) and message["subscription_id"] == self._name
            for message in page.messages
        )

    async def _trim(self) -> None:
        """The application or another subscription may write to a stream of this name."""
        try:
            head = await self._send("HEAD", self._wakes_url, None, has_offset)
        except UrsulaError as error:
            if error.status != 404:
                raise
            await self._create_wakes()
            return
        start = head.headers.get("Stream-Retained-Offset", "-1")
        query = {"offset": start, "max_bytes": str(_TRIM_BYTES)}
        proof = read_proof(self._wakes_url, query)
        page = Batch.of(
            await self._send("GET", self._wakes_url, None, proof, query=query)
        )
        if not self._has_only_own_wakes(page):
            self._stop_trimming("it has other data than this subscription's wakes")
            return
        query = {"offset": page.offset}
        for step, body in ("snapshot", {}), ("retention", None):
            path = f"{self._root}/__ds/{step}/{quote(self._wakes)}"
            await self._send("PUT", path, body, _has_no_content, query=query)
