"""Stores appends exactly once, with temporary producers."""

import os
import secrets
import threading
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial

import httpx

from ._connection import Connection, Retries, Stopwatch, has_offset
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
    ) -> httpx.Response:
        """Series collects the producers of appends that must have no gap between them."""
        retries = Retries(connection, min(connection.retry_for, RETRY_FOR))
        pool = self._pools.setdefault(os.getpid(), _Pool())
        producer, stored = pool.take(path), False
        uncertain = False  # an earlier attempt may have been stored
        try:
            while True:
                numbers = {
                    "Producer-Id": producer.id,
                    "Producer-Epoch": producer.epoch,
                    "Producer-Seq": producer.seq,
                }
                request = connection.build(
                    "POST", path, {**headers, **numbers}, body=body
                )
                if uncertain:
                    request.stream = Upload(body, partial(_check_age, retries.watch))
                try:
                    response = await retries.attempt(request, _is_appended)
                    stored = True
                    series.add(producer.id)
                    return response
                except FAILURES as error:
                    if _forgot(error) and producer.seq > 0 and not uncertain:
                        if producer.id in series:
                            raise _lost() from error
                        producer = _Producer()
                    elif is_lasting(error):
                        if uncertain and not _settles(error):
                            raise _unknown(error) from error
                        raise
                    else:
                        uncertain = uncertain or may_be_applied(error)
                        if not await retries.pause(error):
                            ending = _unknown if uncertain else retries.exhausted
                            raise ending(error) from error
        except RuntimeError as error:  # as when another thread closes the bucket
            if uncertain:
                raise _unknown(error) from error
            raise
        finally:
            # After a failure or a cancellation the number may be taken, and other data
            # under it would be dropped. A new epoch also keeps a request that is still
            # on its way from being stored after the next append.
            if stored:
                pool.release(path, replace(producer, seq=producer.seq + 1))
            else:
                pool.release(path, _Producer(producer.id, producer.epoch + 1))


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
