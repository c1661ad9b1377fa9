"""The ways in which a call fails, and which of them are non-retryable."""

import httpx


class UrsulaError(Exception):
    """The server or a proxy has refused the request, and a retry cannot help.

    Examples are a full bucket, a redirected write, 501, and any 4xx except 408 and 429.
    `status` is the HTTP status. `code` is the error code, such as "bucket-full", and is
    empty for a proxy's response and for a HEAD request.
    """

    def __init__(
        self, status: int, code: str, detail: str, headers: httpx.Headers | None = None
    ) -> None:
        super().__init__(status, code, detail)
        self.status, self.code, self.detail = status, code, detail
        self.headers = headers or httpx.Headers()

    def __str__(self) -> str:
        return f"{self.status} {self.code}".strip() + f": {self.detail}"


class UnavailableError(Exception):
    """The retries have run out. If the call was an append, it was not stored.

    The message names the reason, and `__cause__` is the last failure.
    """


class UnknownOutcomeError(Exception):
    """The client cannot tell whether an append was stored.

    The append is stored once or not at all. Read the stream to find out, or repeat an
    append that has `record_match`. `__cause__` is the last failure.
    """


class ForeignAnswerError(Exception):
    """A successful response that is not the server's, or that a proxy has damaged."""


class InvalidRequestError(ValueError):
    """A request that cannot be sent."""


class RedirectLoopError(UnavailableError):
    """A read is redirected without end."""


FAILURES = (
    UrsulaError,
    ForeignAnswerError,
    InvalidRequestError,
    RedirectLoopError,
    httpx.RequestError,
)
"""What one attempt at a request raises."""


def refusal(response: httpx.Response) -> UrsulaError:
    request = response.request
    code, detail = "", f"{request.method} {request.url.path} {response.text:.200}"
    if response.headers.get("Content-Type") == "application/problem+json":
        try:
            problem = response.json()
            code, detail = str(problem["code"]), str(problem.get("detail", detail))
        except ValueError, KeyError, TypeError:
            pass  # the status is all that is known
    return UrsulaError(response.status_code, code, detail.strip(), response.headers)


def is_lasting(error: Exception) -> bool:
    """Report whether repeating the request cannot help."""
    if not isinstance(error, UrsulaError):
        return isinstance(error, InvalidRequestError | RedirectLoopError)
    if error.status == 429:
        return error.code == "bucket-full"
    return error.status == 501 or (error.status < 500 and error.status != 408)


def retry_after(error: Exception) -> float:
    """A maintenance page may ask for a pause that outlasts the outage."""
    text = (
        error.headers.get("Retry-After", "") if isinstance(error, UrsulaError) else ""
    )
    return min(float(text), 30) if text.isdecimal() else 0


def may_be_applied(error: Exception) -> bool:
    """A proxy may send its own answer after it has forwarded the request."""
    if isinstance(error, UrsulaError):
        return error.status >= 500 or (not error.code and error.status != 429)
    unsent = httpx.ConnectError | httpx.ConnectTimeout | httpx.PoolTimeout
    return not isinstance(error, unsent)


def name_proxy(error: Exception, proxy: str) -> None:
    """The detail of the server's own refusal stays as it is."""
    text = f"(through the proxy {proxy})"
    if not isinstance(error, UrsulaError):
        if text not in str(error):
            error.args = (f"{error} {text}".strip(),)
    elif error.code:
        error.add_note(text)
    else:
        error.detail += f" {text}"
        error.args = (error.status, error.code, error.detail)


def describe(error: Exception) -> str:
    """Name the class too, because the timeouts of httpx may have no text."""
    return f"{type(error).__name__}: {error}".removesuffix(": ")
