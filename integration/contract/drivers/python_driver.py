"""The driver of the Python package: synchronous, or with the argument "asyncio"."""

import asyncio
import json
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import httpx
import ursula

JSON = "application/json"
Request = dict[str, Any]
Result = dict[str, Any]


def bucket_options(request: Request, make: Callable[..., Any]) -> dict[str, Any]:
    """Timeouts, HTTP/2 and limits need the application's own httpx client."""
    options, own = request["options"], dict[str, Any]()
    if "timeoutMs" in options:
        own["timeout"] = options["timeoutMs"] / 1000
    if "http2" in options:
        own["http2"] = True
    if "maxConnections" in options:
        own["limits"] = httpx.Limits(max_connections=options["maxConnections"])
    return {
        "token": request["token"],
        "retry_for": 0 if options.get("giveUp") else 60,
        "http": make(**{"timeout": 45, **own}) if own else None,
    }


def create_options(options: dict[str, Any]) -> dict[str, Any]:
    return {
        "content_type": options.get("contentType", JSON),
        "ttl_seconds": options.get("ttlSeconds"),
    }


def read_options(request: Request) -> dict[str, Any]:
    size = request["options"].get("maxBytes")
    record = request["number"] if request["call"] == "read-record" else None
    return {"live": request["call"] == "follow", "max_bytes": size, "record": record}


def delivered(batches: list[ursula.Batch]) -> Result:
    return {
        "batches": [batch.messages for batch in batches],
        "numbers": [batch.first_record for batch in batches],
    }


def buffers(request: Request) -> list[Any]:
    """Return the messages as the other types that append_bytes takes."""
    kinds: list[Callable[[bytes], object]] = [bytes.decode, bytearray, memoryview]
    return [
        kinds[i % len(kinds)](json.dumps(message).encode())
        for i, message in enumerate(request["messages"])
    ]


def start_reader(stream: ursula.Stream) -> None:
    started = threading.Event()

    def read() -> None:
        with suppress(ursula.UnavailableError, RuntimeError):  # the bucket is closed
            for _ in stream.read(live=True):
                started.set()

    threading.Thread(target=read, daemon=True).start()
    started.wait()


def perform(request: Request) -> Result:
    options = bucket_options(request, httpx.Client)
    with ursula.Bucket(request["server"], **options) as bucket:
        stream = bucket.stream(request["stream"])
        match call := request["call"]:
            case "create":
                stream.create(**create_options(request["options"]))
            case "head" | "close":
                getattr(stream, call)()
            case "list":
                listing = bucket.streams(request["stream"])
                return {"batches": [[entry["stream_id"]] for entry in listing]}
            case "read" | "read-record" | "follow":
                return delivered(list(stream.read(**read_options(request))))
            case "last":
                return delivered([stream.last(request["number"])])
            case "delete":
                return {"existed": stream.delete(missing_ok=True)}
            case "append-creating":
                for message in request["messages"]:
                    stream.append(message, create=True)
            case "append" | "append-beside-readers":
                for _ in range(request["options"].get("readers", 0)):
                    start_reader(bucket.stream(request["idle"]))
                for message in request["messages"]:
                    stream.append(message)
            case "append-buffer":
                for buffer in buffers(request):
                    stream.append_bytes(buffer, JSON)
            case "write" | "write-and-exit":
                with stream.writer() as writer:
                    for message in request["messages"]:
                        writer.add(message)
                    if call == "write-and-exit":
                        sys.exit(0)
    return {}


async def start_async_reader(stream: ursula.AsyncStream) -> asyncio.Task[None]:
    started = asyncio.Event()

    async def read() -> None:
        with suppress(ursula.UnavailableError, RuntimeError):  # the bucket is closed
            async for _ in stream.read(live=True):
                started.set()

    task = asyncio.create_task(read())
    await started.wait()
    return task


async def perform_async(request: Request) -> Result:
    options = bucket_options(request, httpx.AsyncClient)
    async with ursula.AsyncBucket(request["server"], **options) as bucket:
        stream = bucket.stream(request["stream"])
        match call := request["call"]:
            case "create":
                await stream.create(**create_options(request["options"]))
            case "head" | "close":
                await getattr(stream, call)()
            case "list":
                listing = bucket.streams(request["stream"])
                return {"batches": [[entry["stream_id"]] async for entry in listing]}
            case "read" | "read-record" | "follow":
                batches = stream.read(**read_options(request))
                return delivered([batch async for batch in batches])
            case "last":
                return delivered([await stream.last(request["number"])])
            case "delete":
                return {"existed": await stream.delete(missing_ok=True)}
            case "append-creating":
                for message in request["messages"]:
                    await stream.append(message, create=True)
            case "append" | "append-beside-readers":
                readers = [
                    await start_async_reader(bucket.stream(request["idle"]))
                    for _ in range(request["options"].get("readers", 0))
                ]
                for message in request["messages"]:
                    await stream.append(message)
                for reader in readers:
                    reader.cancel()
            case "append-buffer":
                for buffer in buffers(request):
                    await stream.append_bytes(buffer, JSON)
            case "write" | "write-and-exit":
                async with stream.writer() as writer:
                    for message in request["messages"]:
                        await writer.add(message)
                    if call == "write-and-exit":
                        sys.exit(0)
    return {}


def failure(error: Exception) -> dict[str, Any]:
    return {
        "text": f"{type(error).__name__}: {error}",
        "status": getattr(error, "status", 0),
        "code": getattr(error, "code", None),
        "unknownOutcome": isinstance(error, ursula.UnknownOutcomeError),
        "foreign": not type(error).__module__.startswith("ursula")
        and not isinstance(error, ValueError),
    }


def main() -> None:
    for line in sys.stdin:
        request, result = json.loads(line), dict[str, Any]()
        try:
            if "asyncio" in sys.argv:
                result = asyncio.run(perform_async(request))
            else:
                result = perform(request)
        except Exception as error:  # noqa: BLE001 - the test checks its type
            result["error"] = failure(error)
        print(json.dumps(result), flush=True)


if __name__ == "__main__":
    main()
