"""Translates the exceptions of httpx and of the libraries below it."""

import re
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager

import httpx

from ._errors import InvalidRequestError, RedirectLoopError, describe

_LIBRARIES = frozenset(
    {"anyio", "h11", "h2", "hpack", "httpcore", "hyperframe", "socksio", "ssl"}
)


@contextmanager
def translated(request: httpx.Request) -> Iterator[None]:
    """Make each failure of the transport one of FAILURES.

    What the application raises in its auth, hooks or signal handlers passes unchanged.
    """
    for name, value in request.headers.raw:  # h2 would send it, and get a reset
        if re.search(rb"[\0\r\n]", value.strip()):
            reason = f"the header {name.decode('latin-1')} has a line end or a NUL"
            raise InvalidRequestError(reason)
    try:
        yield
    except InvalidRequestError:
        raise
    except httpx.TooManyRedirects as error:
        raise RedirectLoopError(str(error)) from error
    except httpx.LocalProtocolError as error:
        if _is_refused_by_h11(error):
            # The header's value may be a secret.
            reason = re.sub(r" (bytearray\()?b['\"].*", "", str(error))
            raise InvalidRequestError(reason) from None
        raise  # as from an HTTP/2 connection that another request saw closed
    except Exception as error:
        if not _is_from_library(error):
            raise
        raise httpx.TransportError(describe(error), request=request) from error


def _is_refused_by_h11(error: Exception) -> bool:
    """httpcore wraps only those errors of h11 that precede the first byte."""
    wrapped = error.__cause__.args if error.__cause__ else ()
    return any(_package(type(each).__module__) == "h11" for each in wrapped)


def _is_from_library(error: Exception) -> bool:
    """Threads that share an HTTP/2 connection also get errors such as KeyError."""
    kind = _package(type(error).__module__)
    if kind in _LIBRARIES:
        return True
    packages = [
        _package(frame.f_globals.get("__name__", ""))
        for frame, _ in traceback.walk_tb(error.__traceback__)
    ]
    return (
        "httpcore" in packages
        and {kind, packages[-1]} <= _LIBRARIES | sys.stdlib_module_names
        and not isinstance(error, ImportError | MemoryError)
    )


def _package(module: str) -> str:
    return module.partition(".")[0]
