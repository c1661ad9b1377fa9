"""Stores appends exactly once, with temporary producers."""

import os
import secrets
import threading
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Self

import httpx

from ._connection import Connection, Proof, Retries, Stopwatch, has_offset
from ._errors import (
    FAILURES,
    UnknownOutcomeError,
    UrsulaError,
    describe,
    is_lasting,
    may_be_applied,
)
from ._transfers import Upload

# The server remembers a temporary producer for 120 s, and would store a later retry
# again. No retry is planned after the first limit, and none is sent after the second.
RETRY_FOR = 60
SEND_FOR = 100

MAX_IDLE = 1000


@dataclass(frozen=True)
class _Producer:
    id: str = field(default_factory=lambda: f"__ds-tmp-{secrets.token_urlsafe(12)}")
    epoch: int = 0
    seq: int = 0

    def restarted(self) -> Self:
        return replace(self, epoch=self.epoch + 1, seq=0)

    def headers(self) -> dict[str, object]:
        return {
            "Producer-Id": self.id,
            "Producer-Epoch": self.epoch,
            "Producer-Seq": self.seq,
        }


class Appender:
    """A producer serves one append at a time, so concurrent ones are independent."""

    def __init__(self) -> None:
        # A forked process must use neither the numbers nor the lock of its parent.
        self._pools: dict[int, _Pool] = {}

    async def append(
        self,
        connection: Connection,
        path: str,
        headers: Mapping[str, object],
        body: bytes,
        series: set[str],
        creation: Mapping[str, object] | None = None,
    ) -> httpx.Response:
        """Series collects the producers of appends that must have no gap between them.

        Creation has the headers of the PUT that creates a missing stream.
        """
        pool = self._pools.setdefault(os.getpid(), _Pool())
        call = _Append(connection, path, headers, body, pool.take(path))
        stored = False
        try:
            response = await call.run(series, creation)
            stored = True
            series.add(call.producer.id)
            return response
        except RuntimeError as error:  # as when another thread closes the bucket
            if call.uncertain:
                raise _unknown(error) from error
            raise
        finally:
            # After a failure or a cancellation the number may be taken, and other data
            # under it would be dropped. A new epoch also keeps a request that is still
            # on its way from being stored after the next append.
            if stored:
                pool.release(path, replace(call.producer, seq=call.producer.seq + 1))
            else:
                pool.release(path, call.producer.restarted())


class _Append:
    """The requests of one append. They share its producer and its time limit."""

    def __init__(
        self,
        connection: Connection,
        path: str,
        headers: Mapping[str, object],
        body: bytes,
        producer: _Producer,
    ) -> None:
        self._connection, self._path = connection, path
        self._headers, self._body = headers, body
        self._retries = Retries(connection, min(connection.retry_for, RETRY_FOR))
        self.producer = producer
        self.uncertain = False  # an earlier attempt may have been stored

    async def run(
        self, series: set[str], creation: Mapping[str, object] | None
    ) -> httpx.Response:
        missed = False
        while True:
            try:
                return await self._send("POST", self._headers, _is_appended)
            except UrsulaError as error:
                if _forgot(error) and self.producer.seq > 0 and not self.uncertain:
                    if self.producer.id in series:
                        raise _lost() from error
                    self.producer = _Producer()
                elif creation is not None and error.code == "stream-not-found":
                    if missed:  # the stream was deleted again
                        await self._pause(error)
                    missed = True
                    if response := await self._create(creation):
                        return response
                elif self.uncertain and not _settles(error):
                    raise _unknown(error) from error
                else:
                    raise

    async def _create(self, creation: Mapping[str, object]) -> httpx.Response | None:
        """Make the stream exist. Return the response if that has stored the data."""
        if self.producer.seq > 0:  # a new stream takes only the number 0
            self.producer = self.producer.restarted()
        headers = {**creation, "Stream-Closed": self._headers.get("Stream-Closed")}
        try:
            try:
                response = await self._send("PUT", headers, has_offset)
                # A 201 has stored the data even if a relay has dropped the producer.
                if response.status_code == 201:
                    return response
            except UrsulaError as error:
                if not _refuses_producer(error):  # a relay may refuse its headers
                    raise
                await self._send("PUT", creation, has_offset, with_data=False)
        except UrsulaError as error:
            if error.status != 409:  # or the stream exists, with other settings
                if self.uncertain:
                    raise _unknown(error) from error
                raise
        if self.uncertain:
            await self._check_deduplication(creation)
        return None

    async def _check_deduplication(self, creation: Mapping[str, object]) -> None:
        """Raise UnknownOutcomeError if a POST could store a lost PUT's data again.

        A relay may drop the producer of a PUT. If the server sees the producer, it
        refuses a PUT without data.
        """
        headers = {**creation, **self.producer.headers()}
        try:
            await self._send("PUT", headers, has_offset, with_data=False)
        except UrsulaError as error:
            if _refuses_producer(error):
                return
            if error.status != 409:
                raise _unknown(error) from error
        raise UnknownOutcomeError(
            "the append may have been stored: a response was lost, and the server"
            " or a relay ignores the producer headers of a PUT"
        )

    async def _send(
        self,
        method: str,
        headers: Mapping[str, object],
        proof: Proof,
        with_data: bool = True,
    ) -> httpx.Response:
        """Retry one request. An UrsulaError is its non-retryable refusal."""
        body = self._body if with_data else None
        if with_data:
            headers = {**headers, **self.producer.headers()}
        while True:
            request = self._connection.build(method, self._path, headers, body=body)
            if body and self.uncertain:
                request.stream = Upload(body, partial(_check_age, self._retries.watch))
            try:
                return await self._retries.attempt(request, proof)
            except FAILURES as error:
                if is_lasting(error):
                    if self.uncertain and not isinstance(error, UrsulaError):
                        raise _unknown(error) from error
                    raise
                self.uncertain |= with_data and may_be_applied(error)
                await self._pause(error)

    async def _pause(self, error: Exception) -> None:
        if not await self._retries.pause(error):
            ending = _unknown if self.uncertain else self._retries.exhausted
            raise ending(error) from error


class _Pool:
    """The idle producers of one process."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._idle: deque[tuple[str, _Producer, Stopwatch]] = deque(maxlen=MAX_IDLE)

    def take(self, path: str) -> _Producer:
        with self._lock:
            while self._idle and self._idle[0][2].seconds() > RETRY_FOR:
                self._idle.popleft()
            for idle in reversed(self._idle):
                if idle[0] == path:
                    self._idle.remove(idle)
                    return idle[1]
        return _Producer()

    def release(self, path: str, producer: _Producer) -> None:
        with self._lock:
            self._idle.append((path, producer, Stopwatch()))


def _check_age(watch: Stopwatch) -> None:
    """Break off a late retry. The timeouts of httpx limit only its pauses."""
    if watch.seconds() > SEND_FOR:
        raise httpx.WriteTimeout("the retry is too late to be recognized")


def _is_appended(response: httpx.Response) -> bool:
    numbered = response.status_code == 204 or "Producer-Seq" in response.headers
    return numbered and has_offset(response)


def _forgot(error: Exception) -> bool:
    """The server has forgotten the producer, or the stream was restored or replaced."""
    return isinstance(error, UrsulaError) and error.code == "producer-sequence-gap"


def _refuses_producer(error: UrsulaError) -> bool:
    return error.status == 400 and error.code in ("invalid-header", "")


def _settles(error: Exception) -> bool:
    """The server recognizes a duplicate before it checks conflicts and conditions."""
    return (
        isinstance(error, UrsulaError)
        and error.status in (409, 412)
        and error.code != ""
        and not _forgot(error)
    )


def _lost() -> UrsulaError:
    detail = "the stream was restored or replaced, and may lack earlier messages"
    return UrsulaError(409, "producer-sequence-gap", detail)


def _unknown(error: Exception) -> UnknownOutcomeError:
    return UnknownOutcomeError(f"the append may have been stored: {describe(error)}")
