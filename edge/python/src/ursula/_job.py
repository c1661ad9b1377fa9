"""One call of a worker's handler, and the record of its attempts on the server."""

import asyncio
import threading
from dataclasses import dataclass, field
from typing import Any

Record = dict[str, Any]


@dataclass
class Job:
    """Describes one call of a worker's handler.

    - `stream` is the name of the message's stream.
    - `attempt` is 1 plus the number of earlier calls for this message that raised or
      crashed, in any worker. To give up on the message, return from the handler.
    - `cancelled` is a `threading.Event`. A long handler should check it and return,
      because a cancelled job is not acknowledged, and may be running in another worker.
    - `skipped_bytes` is how many bytes before this message were trimmed unhandled.
    """

    stream: str
    attempt: int
    record: Record  # for the server: the attempt, or finally the ack
    cancelled: threading.Event = field(default_factory=threading.Event)
    started: bool = False
    took: float = 0  # the seconds until the handler raised
    unread: Exception | None = None  # why the message could not be read
    task: asyncio.Task[Any] | None = None  # while a cancellation may interrupt it
    skipped_bytes: int = 0  # before this message, and trimmed before their turn
    called: bool = False  # whether the handler has got the message
    gone: bool = False  # whether the stream was deleted or has expired

    def cancel(self) -> None:
        """Tell the handler to end. With asyncio, this also cancels its task."""
        self.cancelled.set()
        task, self.task = self.task, None
        if task:
            task.cancel()


def excused(attempt: Record) -> Record:
    """Take back an attempt whose end is not the job's fault."""
    return attempt | {"count": max(attempt.get("count", 0) - 1, 0), "running": False}


def is_suspect(attempt: Record) -> bool:
    """A job that has seen two crashes may be their cause, so these run one by one."""
    return bool(attempt.get("crashes", 0) >= 2)


def crashed(attempt: Record, lease: float) -> Record:
    """End an attempt that was running when its worker died or lost the lease.

    A suspect's crash is very likely its own. Each costs all streams a lease's time, so
    its pauses grow in leases.
    """
    crashes = attempt.get("crashes", 0) + 1
    pause = min(lease * 2 ** min(crashes - 2, 12), 3600) if is_suspect(attempt) else 0
    return attempt | {
        "crashes": crashes,
        "running": False,
        "retry_in_ms": int(pause * 1000),
        "error": "the worker died or lost its lease",
    }
