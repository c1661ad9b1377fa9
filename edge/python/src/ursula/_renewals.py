"""Limits how often a store renews the TTLs of a session's transcripts."""

import threading
import time
from collections.abc import Awaitable, Callable

from ._connection import log
from ._errors import FAILURES, UnavailableError, describe

MAX_SESSIONS = 1000


class Renewals:
    """Remembers when the latest sessions were renewed. Threads may share it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._times: dict[str, float] = {}  # by session, oldest first

    async def run(
        self, session: str, ttl_seconds: float, renew: Callable[[], Awaitable[None]]
    ) -> None:
        """Call renew, unless it has succeeded in the last quarter of the TTL."""
        now = time.time()  # a monotonic clock may stop while the host is suspended
        if 0 <= now - self._times.get(session, 0) < ttl_seconds / 4:
            return
        try:
            await renew()
        except (*FAILURES, UnavailableError) as error:
            log.warning("the TTL of %s is not renewed: %s", session, describe(error))
            return
        with self._lock:
            self._times.pop(session, None)
            self._times[session] = now
            if len(self._times) > MAX_SESSIONS:
                del self._times[next(iter(self._times))]
