"""Reads a stream in batches, and resumes a cut response in smaller pages.

A page is one response. A batch is what the caller gets, and usually has one page.

Some links cut every large response, so that a plain retry would never succeed. Suppose
that a response announces the offset E in its headers, and is cut after 4 MB:

1. The reader asks again with a max_bytes of 2 MB.
2. Each complete page raises max_bytes by a quarter, and each further cut lowers it.
3. Once the pages reach E, they are joined. The caller gets the batch that the uncut
   response would have been.

If the caller has set max_bytes, each page is a batch, and the lowered size carries over
to the next batch.
"""

import math
from collections import deque
from collections.abc import Mapping
from dataclasses import replace
from functools import partial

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
    """Return the check of a read's response. live is true for a read that follows."""
    return partial(_is_read_response, path, query, live)


def _is_read_response(
    path: str, query: Query, live: bool, response: httpx.Response
) -> bool:
    if not has_offset(response):
        return False
    if is_cut(response):
        raise ForeignAnswerError(f"GET {path}: a message is cut off")
    advanced = response.headers["Stream-Next-Offset"] != query.get("offset")
    if advanced or "Stream-Closed" in response.headers:
        return True

    # Without a header that explains the empty response, the reader would spin.
    if "live" in query:
        expected = "Stream-Cursor"  # the server sends it after a poll's wait
    elif live:
        return True  # the next request is a poll in any case
    else:
        expected = "Stream-Up-To-Date"
    if expected not in response.headers:
        raise ForeignAnswerError(
            f"GET {path}: the response has no data, and neither"
            f" {expected} nor Stream-Closed; a proxy may drop these headers"
        )
    return True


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
        self._connection = connection
        self._path = path
        self._live = live
        self._max_bytes = max_bytes  # the caller's limit for a batch
        self._ended = False
        record = start.get("record")
        self._record = record if isinstance(record, int) else None  # of the next batch
        self._begin_batch(start)

    def _begin_batch(self, start: Query) -> None:
        self._start = start  # the query of the batch's first page
        self._query = start  # the query of its next page
        self._pages: list[Batch] = []
        self._end: str | None = None  # the offset that a cut response has announced
        self._page_bytes = self._max_bytes  # the limit for the next page

    async def step(self) -> Batch | None:
        """Return the next batch, or None after the last."""
        while not self._ended:
            polled = "live" in self._start
            batch = self._numbered(await self._read_batch())
            self._ended = batch.closed or (batch.up_to_date and not self._live)
            poll_timed_out = polled and not batch.data and not batch.closed
            if not poll_timed_out:
                return batch
        return None

    def _numbered(self, batch: Batch) -> Batch:
        """Count the messages, because a response to a read by offset has no numbers."""
        first = self._record if batch.first_record is None else batch.first_record
        if first is None:
            return batch
        self._record = first + len(lines(batch))
        return replace(batch, first_record=first)

    async def _read_batch(self) -> Batch:
        limit = math.inf if self._live else self._connection.retry_for
        retries = Retries(self._connection, limit)
        furthest = ""  # the highest offset so far, also if the batch starts over
        while True:
            response = await self._read_page(retries)
            page = Batch.of(response)
            if self._pages and page.content_type != self._pages[0].content_type:
                break  # they cannot be joined, so the next batch reads this page again
            self._pages.append(page)
            self._query = self._after(response)
            self._grow_pages()
            if self._completes_batch(page):
                break
            if page.offset > furthest:  # only progress renews the time for retries
                furthest = page.offset
                retries.restart()
        return self._finish_batch()

    def _completes_batch(self, page: Batch) -> bool:
        if page.up_to_date or page.closed:
            return True
        return self._end is None or page.offset >= self._end

    def _finish_batch(self) -> Batch:
        """Join the pages, and begin the next batch after them."""
        batch = join(self._pages)
        page_bytes = self._page_bytes
        self._begin_batch(self._query)
        if self._max_bytes:
            self._page_bytes = page_bytes  # what the link is known to carry
        return batch

    async def _read_page(self, retries: Retries) -> httpx.Response:
        while True:
            query = self._page_query()
            request = read_request(self._connection, self._path, query)
            proof = read_proof(self._path, query, self._live)
            download = Download()
            try:
                return await retries.attempt(request, proof, download)
            except FAILURES as error:
                if not is_lasting(error):
                    self._note_cut(download)
                    retries.exclude(download.seconds)
                    await _pause_or_raise(retries, error)
                elif self._end is not None and isinstance(error, UrsulaError):
                    # A relay may refuse max_bytes, or a trim may have passed the pages.
                    # Only a refusal of the caller's own request ends the read.
                    self._begin_batch(self._start)
                else:
                    raise

    def _page_query(self) -> Query:
        """Return the query of the next page, with its limit."""
        if not self._page_bytes:
            return self._query
        if "offset" in self._query:
            return {**self._query, "max_bytes": self._page_bytes}
        # Only a read by offset has max_bytes. One record gives the next page an offset.
        return {**self._query, "max_records": 1}

    def _note_cut(self, download: Download) -> None:
        """If a failed response had announced data, go on in smaller pages."""
        end = download.headers.get("Stream-Next-Offset")
        if end is None or end == self._query.get("offset"):
            return
        if self._end is None and not self._max_bytes:
            self._end = end
        self._shrink_pages(download.size)

    def _shrink_pages(self, received: int) -> None:
        """Ask for half of what the link has carried.

        One early cut, as on a reused connection, says little about the link. So the
        size falls at most to an eighth, or after the first cut to PIECE_BYTES.
        """
        asked = self._page_bytes
        if asked:
            self._page_bytes = max(min(asked, received) // 2, asked // 8, 1)
        else:
            self._page_bytes = max(received // 2, PIECE_BYTES)

    def _grow_pages(self) -> None:
        """After a complete page, ask for a quarter more."""
        if self._page_bytes:
            grown = self._page_bytes + self._page_bytes // 4 + 1
            self._page_bytes = min(grown, self._max_bytes or MAX_BYTES)

    def _after(self, response: httpx.Response) -> Query:
        """Return the query that continues after a response."""
        query: dict[str, str | int] = {"offset": response.headers["Stream-Next-Offset"]}
        if self._live:
            shared = response.http_version == "HTTP/2"
            seconds = HTTP2_POLL_SECONDS if shared else POLL_SECONDS
            query |= {"live": "long-poll", "timeout_ms": seconds * 1000}
            cursor = response.headers.get("Stream-Cursor")
            if cursor:
                query["cursor"] = cursor
        return query


async def _pause_or_raise(retries: Retries, error: Exception) -> None:
    """Wait until the next attempt, or raise if the time for retries is up."""
    may_retry = await retries.pause(error)
    if not may_retry:
        raise retries.exhausted(error) from error


class _LastMessages:
    """Keeps the last messages of consecutive batches."""

    def __init__(self, count: int) -> None:
        self._messages: deque[bytes] = deque(maxlen=count)
        self._next_record: int | None = None  # the number after the last message
        self.last_batch: Batch | None = None

    async def read_all(self, reader: Reader) -> None:
        while True:
            batch = await reader.step()
            if batch is None:
                return
            self.last_batch = batch
            messages = lines(batch)
            self._messages.extend(messages)
            if batch.first_record is not None:
                self._next_record = batch.first_record + len(messages)

    def as_batch(self) -> Batch:
        """Return the kept messages, with the position and state of the last batch."""
        assert self.last_batch
        first_record = None
        if self._next_record is not None:
            first_record = self._next_record - len(self._messages)
        return replace(
            self.last_batch,
            data=b"".join(line + b"\n" for line in self._messages),
            content_type=LINES,
            first_record=first_record,
        )


async def read_last(connection: Connection, path: str, count: int) -> Batch:
    """Return the last messages before the tail that the final response reports.

    Further pages are read by offset, which no other stream of this name accepts.
    """
    retries = Retries(connection, connection.retry_for)
    start = {"tail_records": count}
    while True:
        reader = Reader(connection, path, start, live=False, max_bytes=None)
        kept = _LastMessages(count)
        try:
            await kept.read_all(reader)
        except UrsulaError as error:
            trimmed_or_replaced = error.status == 410 and kept.last_batch is not None
            if not trimmed_or_replaced:
                raise
            await _pause_or_raise(retries, error)  # and start again from the new tail
        else:
            return kept.as_batch()
