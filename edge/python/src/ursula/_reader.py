"""Reads a stream in batches, and resumes a cut response in smaller pages."""

import math
from collections import deque
from collections.abc import Mapping
from dataclasses import replace

import httpx

from ._connection import Connection, Proof, Retries, allow_poll, has_offset
from ._errors import FAILURES, ForeignAnswerError, UrsulaError, is_lasting
from ._responses import LINES, Batch, is_cut, join, lines
from ._transfers import PIECE_BYTES, Download

Query = Mapping[str, str | int]

POLL_SECONDS = 30
HTTP2_POLL_SECONDS = 1
"""While a long-poll reads an HTTP/2 connection, httpcore may hold back the responses
that it has already received for other requests. The poll's end releases them."""
MAX_BYTES = 2**53 - 1
"""The largest max_bytes that the server takes."""


def read_request(connection: Connection, path: str, query: Query) -> httpx.Request:
    request = connection.build("GET", path, {"Accept": LINES}, query)
    if "live" in query:
        allow_poll(request, POLL_SECONDS)
    return request


def read_proof(path: str, query: Query, live: bool = False) -> Proof:
    def proof(response: httpx.Response) -> bool:
        if not has_offset(response):
            return False
        if is_cut(response):
            raise ForeignAnswerError(f"GET {path}: a message is cut off")
        stayed = response.headers["Stream-Next-Offset"] == query.get("offset")
        if stayed and "Stream-Closed" not in response.headers:
            # The server sends a cursor after a poll's wait, unless the stream ends.
            name = "Stream-Cursor" if "live" in query else "Stream-Up-To-Date"
            if name not in response.headers and ("live" in query or not live):
                raise ForeignAnswerError(
                    f"GET {path}: the response has no data, and neither"
                    f" {name} nor Stream-Closed; a proxy may drop these headers"
                )
        return True

    return proof


class Reader:
    """The state of one read. A step that raises or is cancelled skips nothing."""

    def __init__(
        self,
        connection: Connection,
        path: str,
        start: Query,
        live: bool,
        max_bytes: int | None,
    ) -> None:
        self._connection, self._path, self._live = connection, path, live
        self._max_bytes, self._ended = max_bytes, False
        record = start.get("record")
        self._record = record if isinstance(record, int) else None  # of the next batch
        self._begin(start)

    def _begin(self, start: Query) -> None:
        self._start = self._query = start  # of the batch, and of its next page
        self._pages: list[Batch] = []
        self._end: str | None = None  # the offset that a cut response has announced
        self._page_bytes = self._max_bytes

    async def step(self) -> Batch | None:
        """Return the next batch, or None after the last."""
        while not self._ended:
            polled = "live" in self._start
            batch = self._numbered(await self._batch())
            self._ended = batch.closed or (batch.up_to_date and not self._live)
            if batch.data or batch.closed or not polled:
                return batch
        return None

    def _numbered(self, batch: Batch) -> Batch:
        """Count the messages, because a response to a read by offset has no numbers."""
        first = self._record if batch.first_record is None else batch.first_record
        if first is None:
            return batch
        self._record = first + len(lines(batch))
        return replace(batch, first_record=first)

    async def _batch(self) -> Batch:
        limit = math.inf if self._live else self._connection.retry_for
        retries, furthest = Retries(self._connection, limit), ""
        while True:
            response = await self._page(retries)
            page = Batch.of(response)
            if self._pages and page.content_type != self._pages[0].content_type:
                break  # they cannot be joined, so the next batch reads this page again
            self._pages.append(page)
            self._query = self._after(response)
            if self._page_bytes:
                grown = self._page_bytes + self._page_bytes // 4 + 1
                self._page_bytes = min(grown, self._max_bytes or MAX_BYTES)
            at_tail = page.up_to_date or page.closed
            if at_tail or self._end is None or page.offset >= self._end:
                break
            if page.offset > furthest:  # a batch that starts over must get further
                furthest = page.offset
                retries.restart()
        batch, page_bytes = join(self._pages), self._page_bytes
        self._begin(self._query)
        if self._max_bytes:
            self._page_bytes = page_bytes  # what the link is known to carry
        return batch

    async def _page(self, retries: Retries) -> httpx.Response:
        while True:
            query, download = dict(self._query), Download()
            if self._page_bytes and "offset" not in query:
                query["max_records"] = 1  # only the next read, by offset, has max_bytes
            elif self._page_bytes:
                query["max_bytes"] = self._page_bytes
            request = read_request(self._connection, self._path, query)
            proof = read_proof(self._path, query, self._live)
            try:
                return await retries.attempt(request, proof, download)
            except FAILURES as error:
                if not is_lasting(error):
                    self._shrink(download)
                    retries.exclude(download.seconds)
                    if not await retries.pause(error):
                        raise retries.exhausted(error) from error
                elif self._end is not None and isinstance(error, UrsulaError):
                    # A relay may refuse max_bytes, or a trim may have passed the pages.
                    # Only a refusal of the caller's own request ends the read.
                    self._begin(self._start)
                else:
                    raise

    def _shrink(self, download: Download) -> None:
        """After a cut response, ask for less than the link has carried."""
        end = download.headers.get("Stream-Next-Offset")
        if end is None or end == self._query.get("offset"):
            return
        if self._end is None and not self._max_bytes:
            self._end = end
        # One early cut, as on a reused connection, says little about the link.
        if asked := self._page_bytes:
            self._page_bytes = max(min(asked, download.size) // 2, asked // 8, 1)
        else:
            self._page_bytes = max(download.size // 2, PIECE_BYTES)

    def _after(self, response: httpx.Response) -> Query:
        query: dict[str, str | int] = {"offset": response.headers["Stream-Next-Offset"]}
        if self._live:
            shared = response.http_version == "HTTP/2"
            seconds = HTTP2_POLL_SECONDS if shared else POLL_SECONDS
            query |= {"live": "long-poll", "timeout_ms": seconds * 1000}
            if cursor := response.headers.get("Stream-Cursor"):
                query["cursor"] = cursor
        return query


async def read_last(connection: Connection, path: str, count: int) -> Batch:
    """Return the last messages before the tail that the final response reports.

    Further pages are read by offset, which no other stream of this name accepts.
    """
    retries = Retries(connection, connection.retry_for)
    while True:
        reader = Reader(connection, path, {"tail_records": count}, False, None)
        kept: deque[bytes] = deque(maxlen=count)
        last, following = None, None
        try:
            while batch := await reader.step():
                last, messages = batch, lines(batch)
                kept.extend(messages)
                if batch.first_record is not None:
                    following = batch.first_record + len(messages)
        except UrsulaError as error:
            if last is None or error.status != 410:
                raise
            # The stream was trimmed or replaced between two pages.
            if not await retries.pause(error):
                raise retries.exhausted(error) from error
        else:
            assert last
            return replace(
                last,
                data=b"".join(line + b"\n" for line in kept),
                content_type=LINES,
                first_record=None if following is None else following - len(kept),
            )
