"""Runs the workers of workers_test.go, which describes the commands and events.

The only argument is "sync" or "asyncio".
"""

import asyncio
import itertools
import json
import logging
import os
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from ursula import AsyncBucket, AsyncWorker, Bucket, Job, UrsulaError, Worker

printing = threading.Lock()
numbers = itertools.count(1)
calls: dict[int, Future[str]] = {}


def emit(event: str, **fields: object) -> None:
    with printing:
        print(json.dumps({"event": event, **fields}), flush=True)


class Reports(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        emit("report", text=self.format(record))


class Driven:
    """A worker whose handler ends when the test says so, or the job is cancelled."""

    def __init__(self, command: dict[str, Any], blocking: bool) -> None:
        self.name, self.options = command["worker"], command["options"]
        server, bucket = command["server"], command["bucket"]

        def report(error: Exception) -> None:
            emit("report", text=f"{bucket} {error}")

        access: dict[str, Any] = {"bucket": bucket, "on_retry": report}
        pattern = self.options["pattern"]
        terms = {
            "lanes": self.options["lanes"],
            "lease": 600,
            "cancel_on_delete": not self.options.get("outlast_delete"),
            "wake_events": self.options.get("wake_events", False),
            "wake_stream": self.options.get("wake_stream"),
        }
        self.worker: Worker | AsyncWorker = (
            Worker(Bucket(server, **access), "w", pattern, self.block, **terms)
            if blocking
            else AsyncWorker(
                AsyncBucket(server, **access), "w", pattern, self.suspend, **terms
            )
        )

    async def run(self) -> None:
        try:
            if isinstance(self.worker, Worker):
                await in_thread(self.worker.run)
            else:
                await self.worker.run()
            text = ""
        except UrsulaError as error:
            text = f"{error.status} {error.code}"
        except Exception as error:  # noqa: BLE001 - the test fails with it
            text = repr(error)
        emit("ended", worker=self.name, text=text)

    def block(self, message: object, job: Job) -> None:
        call = self.begin(message, job)
        while not calls[call].done() and not job.cancelled.wait(0.02):
            pass
        self.end(call, calls[call].result() if calls[call].done() else "cancelled")

    async def suspend(self, message: object, job: Job) -> None:
        call = self.begin(message, job)
        try:
            outcome = await asyncio.shield(asyncio.wrap_future(calls[call]))
        except asyncio.CancelledError:
            outcome = "cancelled"
        self.end(call, outcome)

    def begin(self, message: object, job: Job) -> int:
        if self.options.get("broken"):
            raise ValueError("why")
        calls[call := next(numbers)] = Future()
        at = {"attempt": job.attempt, "skipped": job.skipped_bytes}
        emit(
            "call",
            worker=self.name,
            call=call,
            stream=job.stream,
            message=message,
            **at,
        )
        return call

    def end(self, call: int, outcome: str) -> None:
        if outcome == "cancelled":
            emit("cancelled", worker=self.name, call=call)
        if outcome == "throw" or (
            outcome == "cancelled" and self.options.get("throw_if_cancelled")
        ):
            raise ValueError("why")


async def in_thread(work: Callable[[], Any]) -> Any:
    """The loop's own executor has too few threads for all workers."""
    result: Future[Any] = Future()

    def run() -> None:
        try:
            result.set_result(work())
        except Exception as error:  # noqa: BLE001 - the caller gets it
            result.set_exception(error)

    threading.Thread(target=run).start()
    return await asyncio.wrap_future(result)


async def main() -> None:
    logging.getLogger("ursula").addHandler(Reports())
    workers: dict[str, Driven] = {}
    tasks = []
    while line := await in_thread(sys.stdin.readline):
        command = json.loads(line)
        if command["do"] == "start":
            driven = workers[command["worker"]] = Driven(command, sys.argv[1] == "sync")
            tasks.append(asyncio.create_task(driven.run()))
        elif command["do"] == "stop":
            driven = workers[command["worker"]]
            driven.worker.stop(driven.options["grace"])
            emit("stopping", worker=driven.name)
        else:
            calls[command["call"]].set_result(command["do"])
    os._exit(0)


asyncio.run(main())
