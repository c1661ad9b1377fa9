"""The httpx clients of a bucket. Connections serve one process and one event loop."""

import asyncio
import os

import httpx

from ._pools import GivenPool, OwnPool
from ._urls import is_loopback

Loop = asyncio.AbstractEventLoop | None


class Clients[C: (httpx.Client, httpx.AsyncClient)]:
    """Has no lock, which a forked process could inherit while it is held.

    A parent's clients are kept untouched, because closing them could end its requests.
    """

    def __init__(self, given: C | None, make: type[C], server: str) -> None:
        if given is not None and not isinstance(given, make):
            raise TypeError(f"this bucket takes an httpx.{make.__name__}")
        self._given: GivenPool[C] | None = None if given is None else GivenPool(given)
        self._make: type[C] = make
        # httpx would send a loopback request, with its token, to HTTP_PROXY.
        self._trust_env = not is_loopback(server)
        self._made: dict[tuple[int, Loop], OwnPool[C]] = {}
        self._process, self._loop = os.getpid(), dict[int, Loop]()
        self.closed = False

    def get(self, loop: Loop = None) -> OwnPool[C] | GivenPool[C]:
        """Return the pool for this process and loop, or raise RuntimeError."""
        if self.closed:
            raise RuntimeError("the bucket is closed")
        process = os.getpid()
        if self._given:
            if process != self._process:
                raise RuntimeError(
                    "the httpx client belongs to another process:"
                    " create it and its bucket after the fork"
                )
            if self._loop.setdefault(process, loop) is not loop:
                raise RuntimeError(
                    "the httpx client belongs to another event loop:"
                    " create a client and a bucket for each loop"
                )
            return self._given
        if pool := self._made.get((process, loop)):
            return pool
        for owner, other in self._made.copy():
            if owner == process and other and other.is_closed():
                self._made.pop((owner, other), None)
        pool = OwnPool(self._make, self._trust_env)
        return self._made.setdefault((process, loop), pool)

    def close(self, loop: Loop = None) -> list[C]:
        """Refuse further use, and return the clients that the caller is to close."""
        self.closed = True
        pool = self._made.pop((os.getpid(), loop), None)
        return pool.close() if pool else []
