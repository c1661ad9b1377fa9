"""A client for Ursula. Begin with Bucket, or with AsyncBucket for asyncio."""

from ._blocking import Bucket, Stream, Worker, Writer
from ._bucket import AsyncBucket
from ._errors import UnavailableError, UnknownOutcomeError, UrsulaError
from ._job import Job
from ._responses import Batch, Head
from ._sign import sign_url
from ._stream import AsyncStream
from ._worker import AsyncWorker
from ._writer import AsyncWriter

__all__ = [
    "AsyncBucket",
    "AsyncStream",
    "AsyncWorker",
    "AsyncWriter",
    "Batch",
    "Bucket",
    "Head",
    "Job",
    "Stream",
    "UnavailableError",
    "UnknownOutcomeError",
    "UrsulaError",
    "Worker",
    "Writer",
    "sign_url",
]
